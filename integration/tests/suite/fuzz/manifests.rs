//! Manifests and snapshot documents. The seeds are those that release e145004 wrote.
use std::{fs, path::Path, process::Command};

use ancho_core::{
    schema,
    snapshot::{Head, SnapshotSet},
};
use cayenne::{
    Error, PartitionManifest, StagedManifest,
    transfer::encoding::{Blob, Checksum},
};

use super::{
    handles::with_length_everywhere,
    runner::{fuzz_bytes, within_limits},
};

/// The documents of the fixture's object store whose paths contain `part`.
fn documents(part: &str) -> Vec<Vec<u8>> {
    let dir = tempfile::tempdir().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/e145004/cluster.tar.gz");
    let tar = Command::new("tar").arg("-xvzf").arg(archive).arg("-C").arg(dir.path()).arg("store").output().unwrap();
    assert!(tar.status.success(), "{tar:?}");
    let listing = String::from_utf8(tar.stdout).unwrap();
    let paths =
        listing.lines().filter(|path| path.contains(part) && (path.ends_with(".json") || path.ends_with(".cayenne")));
    let documents: Vec<_> = paths.map(|path| fs::read(dir.path().join(path)).unwrap()).collect();
    assert!(!documents.is_empty(), "no path contains {part}");
    documents
}

fn manifests() -> Vec<PartitionManifest> {
    documents(".cayenne").iter().map(|json| PartitionManifest::decode(json).unwrap()).collect()
}

/// The encoded parts of a manifest: schemas, statistics and deletion vectors.
fn blobs(manifest: &mut PartitionManifest) -> Vec<&mut Blob> {
    let mut blobs = Vec::new();
    for schema in &mut manifest.schemas {
        blobs.push(&mut schema.columns);
        blobs.extend(&mut schema.stored);
    }
    for file in &mut manifest.files {
        blobs.push(&mut file.statistics);
        blobs.extend(file.deleted.as_mut().map(|vector| &mut vector.positions));
    }
    blobs
}

/// Checks a manifest with one blob replaced, under checksums that fit, so that the decoders are reached.
fn check_with(manifest: &PartitionManifest, blob: usize, bytes: &[u8]) -> cayenne::Result<()> {
    let mut manifest = manifest.clone();
    blobs(&mut manifest)[blob].0 = bytes.to_vec();
    let current = manifest.schemas.iter().find(|schema| schema.id == manifest.schema_id).unwrap();
    manifest.schema_fingerprint = Checksum::of(&current.columns.0);
    for file in &mut manifest.files {
        let name = file.name();
        if let Some(vector) = &mut file.deleted {
            vector.sha256 = Checksum::of(&[name.as_bytes(), &[0], &vector.positions.0].concat());
        }
    }
    manifest.check()
}

#[test]
fn partition_and_staged_manifests() {
    let mut seeds = documents(".cayenne");
    let partitions = seeds.len();
    seeds.extend(documents("/writes/"));
    fuzz_bytes("manifests", &seeds, |position, json| {
        if position < partitions {
            PartitionManifest::decode(json).is_ok()
        } else {
            StagedManifest::decode(json).is_ok()
        }
    });
}

#[test]
fn schemas_statistics_and_deletion_vectors() {
    let mut manifests = manifests();
    assert!(manifests.iter().flat_map(|manifest| &manifest.files).any(|file| file.deleted.is_some()));
    let (mut places, mut seeds) = (Vec::new(), Vec::new());
    for (manifest, blobs) in manifests.iter_mut().map(blobs).enumerate() {
        places.extend((0..blobs.len()).map(|blob| (manifest, blob)));
        seeds.extend(blobs.into_iter().map(|blob| blob.0.clone()));
    }
    fuzz_bytes("blobs", &seeds, |position, bytes| {
        let (manifest, blob) = places[position];
        check_with(&manifests[manifest], blob, bytes).is_ok()
    });
}

#[test]
fn snapshot_heads_and_sets() {
    let mut seeds = documents("/metadata.json");
    let heads = seeds.len();
    seeds.extend(documents("/sets/"));
    fuzz_bytes("snapshots", &seeds, |position, json| {
        if position < heads {
            return Head::decode(json).is_ok();
        }
        SnapshotSet::decode(json).and_then(|set| schema::from_ipc(&schema::from_hex(&set.schema)?)).is_ok()
    });
}

fn smallest_with_a_file() -> PartitionManifest {
    let with_files = manifests().into_iter().filter(|manifest| !manifest.files.is_empty());
    with_files.min_by_key(|manifest| manifest.encode().unwrap().len()).unwrap()
}

#[test]
fn a_length_in_a_manifest_allocates_nothing() {
    let mut manifest = smallest_with_a_file();
    let valid: Vec<_> = blobs(&mut manifest).into_iter().map(|blob| blob.0.clone()).collect();
    for (blob, valid) in valid.iter().enumerate() {
        // The lower half is a huge length of 32 bits.
        let length = ((1_u64 << 50) | i32::MAX as u64).to_le_bytes();
        let changed = with_length_everywhere(valid, &length).step_by(4);
        let refused = changed.filter(|bytes| check_with(&manifest, blob, bytes).is_err());
        assert!(within_limits(|| refused.count()) > 0);
    }
}

#[test]
fn sizes_that_overflow_do_not_add_up_to_the_total_of_a_manifest() {
    let mut manifest = smallest_with_a_file();
    for id in [1, 2] {
        let file = manifest.files[0].clone();
        let id = uuid::Uuid::from_u128(id);
        manifest.files.push(cayenne::ManifestFile { id, rows: 0, bytes: 1 << 63, deleted: None, ..file });
    }
    assert!(matches!(manifest.check(), Err(Error::ManifestDamaged { detail, .. }) if detail.contains("should be")));
}
