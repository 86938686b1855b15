//! The files of the web console of Kelda, from `web/`, without indentation and comment lines.
//!
//! Only the binary depends on this crate, and hands the files to its nodes, so a change of the console does not
//! recompile the server. `docs/use/console.md` describes the modules.

/// The name below `web/` and the content of each file.
pub static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

#[cfg(test)]
mod tests {
    use super::FILES;

    #[test]
    fn the_files_take_at_most_300_kb() {
        let bytes: usize = FILES.iter().map(|(_, content)| content.len()).sum();
        assert!(bytes <= 300_000, "{bytes} bytes");
    }

    #[test]
    fn a_module_keeps_its_lines_and_its_template_literals() {
        let source = include_str!("../web/views/start/snippets.js");
        let found = FILES.iter().find(|it| it.0 == "views/start/snippets.js");
        let embedded = String::from_utf8_lossy(found.expect("the module").1);
        assert_eq!(embedded.lines().count(), source.lines().count());
        assert!(!embedded.contains("@param"));
        assert!(embedded.contains("async def main():\n    async with"));
    }

    #[test]
    fn the_page_names_only_embedded_files_by_relative_addresses() {
        let find = |name: &str| FILES.iter().find(|it| it.0 == name);
        let page = String::from_utf8_lossy(find("index.html").expect("the page").1);
        let starts = page
            .split("href=\"")
            .skip(1)
            .chain(page.split("src=\"").skip(1));
        let addresses = Vec::from_iter(starts.filter_map(|it| it.split('"').next()));
        assert!(addresses.contains(&"console/app.js"), "{addresses:?}");
        for address in addresses {
            let file = address.strip_prefix("console/").and_then(find);
            assert!(file.is_some(), "{address}");
        }
    }

    /// Not every browser enforces Trusted Types.
    #[test]
    fn no_file_turns_text_into_markup() {
        for (name, content) in FILES {
            let text = String::from_utf8_lossy(content);
            for sink in [
                "innerHTML",
                "outerHTML",
                "insertAdjacentHTML",
                "setHTML",
                "createContextualFragment",
                "DOMParser",
                "document.write",
                "srcdoc",
            ] {
                assert!(!text.contains(sink), "{name} uses {sink}");
            }
        }
    }
}
