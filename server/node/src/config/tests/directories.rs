//! Data directories with strange names.

use std::fs;

use tempfile::TempDir;

use super::*;

/// A directory in which these files exist. The marker is one that no release can read.
fn disk(files: &[&str]) -> TempDir {
    let root = tempfile::tempdir().expect("a directory");
    for file in files {
        let path = root.path().join(file);
        fs::create_dir_all(path.parent().expect("it is inside")).expect("made");
        fs::write(path, "{}").expect("written");
    }
    root
}

/// The directories and warnings of these variables, in which `@` stands for the root.
fn resolve(root: &TempDir, file: &str, variable: (&str, &str)) -> Result<(String, String), String> {
    let root = format!("{}/", root.path().display());
    let (file, value) = (file.replace('@', &root), variable.1.replace('@', &root));
    let loaded = load_bytes(file.as_bytes(), &[(variable.0, &value)], &[]);
    let loaded = loaded.map_err(|error| error.to_string().replace(&root, "@"))?;
    let names = loaded.config.data_dir.iter();
    let names = Vec::from_iter(names.map(|it| it.display().to_string())).join("|");
    let warnings = loaded.warnings.concat();
    Ok((names.replace(&root, "@"), warnings.replace(&root, "@")))
}

fn of(root: &TempDir, value: &str) -> Result<(String, String), String> {
    resolve(root, "", ("KELDA_DATA_DIR", value))
}

#[test]
fn a_strange_name_without_data_is_the_clean_one() {
    for root in [disk(&[]), disk(&["a/kelda.marker", "a\r/notes.txt"])] {
        for (typed, expected) in [
            ("@a\r", "@a"),
            ("\"@a\" ", "@a"),
            ("@a,", "@a"),
            ("@a/", "@a/"),
            ("@a, @b", "@a|@b"),
            ("[@a,@b]", "@a|@b"),
        ] {
            let expected = (expected.to_owned(), String::new());
            assert_eq!(of(&root, typed), Ok(expected), "{typed:?}");
        }
    }
}

#[test]
fn a_strange_name_with_data_is_used_with_a_warning() {
    for (files, typed, expected) in [
        (&["a\r/kelda.marker"][..], "@a\r", "@a\r"),
        (&["a /kelda.marker", "a/notes.txt"], "@a ", "@a "),
        (&["a /node1/kelda.marker"], "@a ", "@a "),
        (&["f,g/kelda.marker"], "@f,g", "@f,g"),
        (&["a\r/b/kelda.marker"], "@a\r/b", "@a\r/b"),
        (&["a/kelda.marker", "b /writer-1/x"], "@a,@b ", "@a|@b "),
    ] {
        let (directories, warning) = of(&disk(files), typed).expect(typed);
        assert_eq!(directories, expected);
        assert!(warning.contains("an earlier release"), "{warning}");
        let has_no_clean_twin = ["@f,g", "@a\r/b"].contains(&typed);
        assert_eq!(warning.contains("a plain name"), has_no_clean_twin);
    }
}

#[test]
fn two_directories_with_data_are_refused() {
    let root = disk(&["a/kelda.marker", "a\r/kelda.marker", "a,b/kelda.marker"]);
    for (typed, both) in [
        ("@a\r", r#"both "@a\r" and "@a" hold"#),
        ("@a,b", r#"both "@a,b" and "@a", "b" hold"#),
    ] {
        let error = of(&root, typed).expect_err(both);
        assert!(error.contains(both), "{error}");
    }
    assert_eq!(of(&root, "@a"), Ok(("@a".to_owned(), String::new())));
}

#[test]
fn data_that_an_overlooked_variable_left_elsewhere_are_not_abandoned() {
    let variable = ("\u{feff}KELDA_DATA_DIR", "@b");
    for (files, expected) in [(&[][..], "@b"), (&["a/kelda.marker"], "@a")] {
        let (directories, _) = resolve(&disk(files), "data_dir = '@a'", variable).expect("valid");
        assert_eq!(directories, expected);
    }
}

#[test]
fn a_corrected_setting_is_told_where_the_data_are() {
    let error = of(&disk(&["a\r/kelda.marker"]), "@a").expect_err("it would found a cluster");
    assert!(error.contains(r#""@a\r" holds the data"#), "{error}");
}
