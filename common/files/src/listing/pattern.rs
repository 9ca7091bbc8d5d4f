//! Glob patterns, expanded directory by directory: only directories that can hold matches are listed.
use futures::{StreamExt, TryStreamExt, stream};
use glob::{MatchOptions, Pattern};
use object_store::{ObjectMeta, ObjectStore, path::Path};

use super::{AT_ONCE, names::is_hidden};

/// A star or a question mark stands for characters of one name; only `**` goes through folders.
const MATCHING: MatchOptions =
    MatchOptions { case_sensitive: true, require_literal_separator: true, require_literal_leading_dot: false };

pub(super) fn is_pattern(text: &str) -> bool {
    text.contains(['*', '?', '['])
}

pub(super) enum Expansion {
    Pattern(glob::PatternError),
    Store(object_store::Error),
}

impl From<glob::PatternError> for Expansion {
    fn from(error: glob::PatternError) -> Self {
        Self::Pattern(error)
    }
}

impl From<object_store::Error> for Expansion {
    fn from(error: object_store::Error) -> Self {
        Self::Store(error)
    }
}

/// The files that match a pattern.
pub(super) async fn expand(store: &dyn ObjectStore, pattern: &str) -> Result<Vec<ObjectMeta>, Expansion> {
    // The library reports errors of the whole pattern with a position in it.
    Pattern::new(pattern)?;
    let parts: Vec<&str> = pattern.split('/').filter(|part| !part.is_empty()).collect();
    let Some((last, folders)) = parts.split_last() else { return Ok(Vec::new()) };
    let mut found = vec![Path::default()];
    for (depth, part) in folders.iter().enumerate() {
        if *part == "**" {
            let rest = Pattern::new(&parts[depth..].join("/"))?;
            return below(store, found, &rest).await;
        }
        if !is_pattern(part) {
            // `Path::join` would percent-encode the name.
            let joined = found.iter().map(|folder| Path::parse(format!("{folder}/{part}")));
            found = joined.collect::<Result<_, _>>().map_err(object_store::Error::from)?;
            continue;
        }
        let part = Pattern::new(part)?;
        let listed = list_each(store, found).await?;
        let subfolders = listed.into_iter().flat_map(|listing| listing.common_prefixes);
        found = subfolders.filter(|f| matches(&part, f.filename())).collect();
    }
    if *last == "**" {
        return below(store, found, &Pattern::new("**")?).await;
    }
    let last = Pattern::new(last)?;
    let listed = list_each(store, found).await?;
    let files = listed.into_iter().flat_map(|listing| listing.objects);
    Ok(files.filter(|file| matches(&last, file.location.filename())).collect())
}

fn matches(pattern: &Pattern, name: Option<&str>) -> bool {
    name.is_some_and(|name| {
        let last = pattern.as_str().rsplit('/').next().unwrap_or_default();
        let (folders, file) = name.rsplit_once('/').map_or(("", name), |(folders, file)| (folders, file));
        let shown = !is_hidden(file) || last.starts_with(['.', '_']);
        shown && !folders.split('/').any(is_hidden) && pattern.matches_with(name, MATCHING)
    })
}

async fn list_each(store: &dyn ObjectStore, folders: Vec<Path>) -> object_store::Result<Vec<object_store::ListResult>> {
    let listings = stream::iter(folders).map(|folder| async move { store.list_with_delimiter(Some(&folder)).await });
    listings.buffered(AT_ONCE).try_collect().await
}

/// The files anywhere below the folders whose path from there matches.
async fn below(store: &dyn ObjectStore, folders: Vec<Path>, rest: &Pattern) -> Result<Vec<ObjectMeta>, Expansion> {
    let mut found = Vec::new();
    for folder in folders {
        let listed: Vec<ObjectMeta> = store.list(Some(&folder)).try_collect().await?;
        found.extend(listed.into_iter().filter(|file| {
            let path = file.location.prefix_match(&folder);
            let path = path.map(|parts| parts.map(|p| p.as_ref().to_owned()).collect::<Vec<_>>().join("/"));
            matches(rest, path.as_deref())
        }));
    }
    Ok(found)
}
