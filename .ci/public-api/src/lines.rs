//! Shortens the output of `public-api`. Members appear once, and the plain traits of a type share one line.

use std::collections::{BTreeSet, HashSet};

use anyhow::Result;
use regex_lite::{Captures, Regex};
use rustdoc_types::{Id, Impl, ItemEnum};

use crate::library::Library;

/// Programs cannot name these traits, or hardly ever rely on them.
const UNLISTED_TRAITS: [&str; 5] = ["Freeze", "RefUnwindSafe", "StructuralPartialEq", "UnsafeUnpin", "UnwindSafe"];

enum Line {
    Item(String),
    Traits { names: BTreeSet<String>, owner: String },
}

/// The items that some list has, each with the name of its crate.
pub type Listed = HashSet<(String, Id)>;

pub fn describe(library: &Library, listed: &mut Listed) -> Result<String> {
    let modules = Regex::new(r"\b([a-z_0-9]+)::((?:[a-z_0-9]+::)*)")?;
    let mut lines = Vec::new();
    let mut paths = HashSet::new();
    for item in library.list_items()? {
        let text = shorten_paths(&item.to_string(), &modules, library.name());
        let parent = item.parent_id().map(|id| library.item(id));
        let is_new_item = listed.insert((library.name().to_owned(), item.id()));
        let is_new_path = matches!(parent, Some(ItemEnum::Module(_))) && paths.insert(text.clone());
        if !is_new_item && !is_new_path {
            continue;
        }
        match (library.item(item.id()), parent) {
            (ItemEnum::Impl(block), _) => add_impl(&mut lines, text, block),
            // The trait itself fixes the signature.
            (ItemEnum::Function(_), Some(ItemEnum::Impl(Impl { trait_: Some(_), .. }))) => {}
            _ => lines.push(Line::Item(text)),
        }
    }

    let mut text = String::new();
    for line in lines {
        match line {
            Line::Item(item) => text += &item,
            Line::Traits { names, owner } => text += &format!("impl {} for {owner}", Vec::from_iter(names).join(", ")),
        }
        text.push('\n');
    }
    Ok(text)
}

fn add_impl(lines: &mut Vec<Line>, text: String, block: &Impl) {
    let Some(implemented) = &block.trait_ else {
        // Only the bounds of such a block add something to its methods.
        if !block.generics.params.is_empty() {
            lines.push(Line::Item(text));
        }
        return;
    };
    let name = implemented.path.rsplit("::").next().unwrap_or_default();
    if block.is_negative || UNLISTED_TRAITS.contains(&name) {
        return;
    }
    let Some((name, owner)) = text.strip_prefix("impl ").and_then(|rest| rest.split_once(" for ")) else {
        lines.push(Line::Item(text));
        return;
    };
    for line in lines.iter_mut().rev() {
        if let Line::Traits { names, owner: earlier_owner } = line
            && earlier_owner == owner
        {
            names.insert(name.to_owned());
            return;
        }
    }
    lines.push(Line::Traits { names: BTreeSet::from([name.to_owned()]), owner: owner.to_owned() });
}

/// Keeps the modules of the crate's own items. Of a foreign item, it keeps only the crate, because its modules are often private.
fn shorten_paths(text: &str, modules: &Regex, own_name: &str) -> String {
    let shortened = modules.replace_all(text, |path: &Captures<'_>| match &path[1] {
        "core" | "alloc" | "std" if path[2].starts_with("io::") => "io::".to_owned(),
        "core" | "alloc" | "std" => String::new(),
        name if name == own_name => path[2].to_owned(),
        name => format!("{name}::"),
    });
    shortened.into_owned()
}
