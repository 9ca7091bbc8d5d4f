//! What kind of storage holds the data directory, and the defaults that follow from it.
use std::{fs, path::Path};

/// Parts of the model names that cloud volumes give their block devices.
const NETWORK_MODELS: [&str; 5] =
    ["Elastic Block Store", "PersistentDisk", "nvme_card-pd", "Virtual Disk", "MSFT NVMe Accelerator"];
/// Linux names network block devices and Ceph volumes so.
const NETWORK_DEVICES: [&str; 2] = ["nbd", "rbd"];

/// See the module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StorageClass {
    /// A disk of this machine.
    Local,
    /// tmpfs.
    Memory,
    /// A volume that is attached over the network.
    NetworkBlock,
    /// Treated as local.
    Unknown,
}

impl StorageClass {
    /// Asks only the kernel.
    pub(crate) fn of(dir: &Path) -> Self {
        use nix::sys::{
            stat::{major, minor, stat},
            statfs::{TMPFS_MAGIC, statfs},
        };
        if statfs(dir).is_ok_and(|found| found.filesystem_type() == TMPFS_MAGIC) {
            return Self::Memory;
        }
        let Ok(device) = stat(dir).map(|found| found.st_dev) else { return Self::Unknown };
        Self::of_device(&Path::new("/sys/dev/block").join(format!("{}:{}", major(device), minor(device))))
    }

    /// Of a block device's directory in sysfs.
    fn of_device(path: &Path) -> Self {
        let Ok(mut disk) = path.canonicalize() else { return Self::Unknown };
        if disk.join("partition").exists() {
            disk.pop();
        }
        let name = disk.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        match fs::read_to_string(disk.join("device/model")) {
            _ if NETWORK_DEVICES.iter().any(|prefix| name.starts_with(prefix)) => Self::NetworkBlock,
            Ok(model) if NETWORK_MODELS.iter().any(|part| model.contains(part)) => Self::NetworkBlock,
            Ok(_) => Self::Local,
            Err(_) => Self::Unknown,
        }
    }

    /// The size of data files of tables that set none, if it is not the engine's. In memory, rewriting a file is cheap.
    pub(crate) fn target_file_bytes(self) -> Option<u64> {
        (self == Self::Memory).then_some(64 << 20)
    }

    /// The default of `cayenne_write_concurrency`. A volume's bandwidth is capped, and reads need their share of it.
    pub(crate) fn write_concurrency(self) -> Option<usize> {
        (self == Self::NetworkBlock).then_some(2)
    }

    /// The default of `cayenne_metastore_wal_autocheckpoint_pages`. A checkpoint costs syncs, which are slow on a volume.
    pub(crate) fn checkpoint_pages(self) -> Option<u64> {
        (self == Self::NetworkBlock).then_some(4000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_known_by_its_model_or_name_also_from_a_partition() {
        let sysfs = tempfile::tempdir().unwrap();
        for (name, model, expected) in [
            ("nvme0n1", Some("Amazon Elastic Block Store   \n"), StorageClass::NetworkBlock),
            ("nvme1n1", Some("Amazon EC2 NVMe Instance Storage\n"), StorageClass::Local),
            ("sda", Some("PersistentDisk\n"), StorageClass::NetworkBlock),
            ("rbd0", None, StorageClass::NetworkBlock),
            ("vda", None, StorageClass::Unknown),
        ] {
            let disk = sysfs.path().join(name);
            for folder in ["device", "part1"] {
                fs::create_dir_all(disk.join(folder)).unwrap();
            }
            fs::write(disk.join("part1/partition"), "1").unwrap();
            if let Some(model) = model {
                fs::write(disk.join("device/model"), model).unwrap();
            }
            assert_eq!([&disk, &disk.join("part1")].map(|path| StorageClass::of_device(path)), [expected; 2], "{name}");
        }
        assert_eq!(StorageClass::of(&sysfs.path().join("nothing")), StorageClass::Unknown);
    }

    #[test]
    fn only_files_in_memory_are_smaller() {
        assert_eq!(StorageClass::of(Path::new("/dev/shm")).target_file_bytes(), Some(64 << 20));
        for class in [StorageClass::Local, StorageClass::NetworkBlock, StorageClass::Unknown] {
            assert_eq!(class.target_file_bytes(), None);
        }
    }
}
