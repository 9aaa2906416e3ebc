//! Lists the public items of each promised crate in a text file. It takes the folder with rustdoc's JSON, and one for the lists.

mod library;
mod lines;

use std::path::PathBuf;
use std::{env, fs};

use anyhow::{Result, bail};

use crate::library::Library;
use crate::lines::{Listed, describe};

/// Each comes after those that it exports from. An exported item appears in the first list that reaches it.
const PROMISED: [&str; 5] = ["neblo_behaviour", "neblo_host", "neblo_testing", "neblo_app", "neblo_client"];

fn main() -> Result<()> {
    let arguments: Vec<PathBuf> = env::args_os().skip(1).map(PathBuf::from).collect();
    let [json_folder, list_folder] = &arguments[..] else {
        bail!("usage: list-api JSON_FOLDER LIST_FOLDER");
    };
    let mut listed = Listed::new();
    for name in PROMISED {
        let library = Library::read(json_folder, name)?;
        let mut text = describe(&library, &mut listed)?;
        for (source_name, definitions) in library.find_exports_from_our_crates()? {
            let mut source = Library::read(json_folder, &source_name)?;
            let mut exported = source.find_items(&definitions)?;
            exported.retain(|id| !listed.contains(&(source_name.clone(), *id)));
            if !exported.is_empty() {
                source.keep_only(exported)?;
                text += &format!("\n// From {source_name}\n");
                text += &describe(&source, &mut listed)?;
            }
        }
        fs::write(list_folder.join(name.replace('_', "-")).with_extension("txt"), text)?;
    }
    Ok(())
}
