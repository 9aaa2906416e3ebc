//! Selects the items of a crate that `public-api` lists. It follows no export from another crate by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use public_api::PublicItem;
use rustdoc_types::{Attribute, Crate, FORMAT_VERSION, Id, Item, ItemEnum, ItemKind};
use tempfile::NamedTempFile;

/// Where an item is defined. The path starts with its crate.
pub type Definition = (Vec<String>, ItemKind);

/// One of our crates, without its hidden items.
pub struct Library {
    name: String,
    json: Crate,
}

impl Library {
    pub fn read(folder: &Path, name: &str) -> Result<Self> {
        let file = folder.join(name).with_extension("json");
        let bytes = fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        let mut json: Crate = serde_json::from_slice(&bytes).context("public-api may need an upgrade")?;
        ensure!(json.format_version == FORMAT_VERSION, "take a public-api that reads format {}", json.format_version);
        json.index.retain(|_, item| !is_hidden(item));
        Ok(Self { name: name.to_owned(), json })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn item(&self, id: Id) -> &ItemEnum {
        &self.json.index[&id].inner
    }

    /// Returns the public items in order. Members follow their parents.
    pub fn list_items(&self) -> Result<Vec<PublicItem>> {
        let file = NamedTempFile::new()?;
        fs::write(&file, serde_json::to_vec(&self.json)?)?;
        let api = public_api::Builder::from_rustdoc_json(file.path()).omit_blanket_impls(true).build()?;
        Ok(api.into_items().collect())
    }

    /// Returns the items that this crate exports from our other crates, under the names of those.
    pub fn find_exports_from_our_crates(&self) -> Result<BTreeMap<String, Vec<Definition>>> {
        let mut exports = BTreeMap::<_, Vec<_>>::new();
        for item in self.list_items()? {
            let ItemEnum::Use(export) = self.item(item.id()) else { continue };
            let Some(target) = export.id.and_then(|id| self.json.paths.get(&id)) else { continue };
            let source = &target.path[0];
            if source.starts_with("neblo_") && *source != self.name {
                exports.entry(source.clone()).or_default().push((target.path.clone(), target.kind));
            }
        }
        Ok(exports)
    }

    pub fn find_items(&self, definitions: &[Definition]) -> Result<BTreeSet<Id>> {
        let mut ids = BTreeSet::new();
        for (path, kind) in definitions {
            let found = self.json.paths.iter().find(|(_, item)| item.path == *path && item.kind == *kind);
            let (id, _) = found.with_context(|| format!("{} is exported, but not found", path.join("::")))?;
            ids.insert(*id);
        }
        Ok(ids)
    }

    /// Makes these items the only ones in the crate's root. If the root is among them, it keeps its own.
    pub fn keep_only(&mut self, mut ids: BTreeSet<Id>) -> Result<()> {
        let root_id = self.json.root;
        let Some(Item { inner: ItemEnum::Module(root), .. }) = self.json.index.get_mut(&root_id) else {
            bail!("{} has no visible root", self.name);
        };
        if !ids.remove(&root_id) {
            root.items.clear();
        }
        root.items.extend(ids);
        Ok(())
    }
}

fn is_hidden(item: &Item) -> bool {
    item.attrs.iter().any(|attribute| matches!(attribute, Attribute::Other(text) if text == "#[doc(hidden)]"))
}
