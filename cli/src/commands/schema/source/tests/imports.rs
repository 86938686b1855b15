//! Where imports are found, and how many.

use prost::Message as _;
use prost_types::FileDescriptorSet;

use super::{Tree, assert_refused, compiled};
use crate::commands::schema::source::compile::{
    FILE_BYTES_MAX, IMPORT_DEPTH_MAX, IMPORTED_BYTES_MAX, IMPORTS_MAX,
};
use crate::commands::schema::source::text::STATEMENTS_MAX;

/// The name and package of each file.
fn files(set: &[u8]) -> Vec<String> {
    let files = FileDescriptorSet::decode(set).expect("descriptors").file;
    files
        .iter()
        .map(|it| format!("{} {}", it.name(), it.package()))
        .collect()
}

fn imports(count: usize) -> String {
    Vec::from_iter((0..count).map(|it| format!("import '{it}.proto';\n"))).concat()
}

#[test]
fn each_root_goes_before_the_later_ones() {
    let (tree, main) = (Tree::new(), "api/shop/v1/order.proto");
    tree.write(main, "package shop.v1; import 'money.proto';");
    tree.write("buf.yaml", "modules:\n  - path: api\n  - path: module\n");
    tree.write("first/other.proto", "");
    tree.write("second/other.proto", "");
    let roots = [
        ".",
        "api/shop",
        "api/shop/v1",
        "module",
        "api",
        "second",
        "first",
    ];
    for (index, root) in roots.into_iter().enumerate() {
        tree.write(&format!("{root}/money.proto"), format!("package p{index};"));
        let set = tree.compile(main, &["first", "second"]).unwrap();
        assert_eq!(
            files(&set),
            [
                format!("money.proto p{index}").as_str(),
                "shop/v1/order.proto shop.v1"
            ]
        );
    }
    assert_refused(tree.compile(main, &["frist"]), "frist is no directory");
}

#[test]
fn the_modules_of_buf_are_roots_for_their_own_files() {
    for (name, yaml) in [
        (
            "buf.yaml",
            "\u{feff}modules:\r\n- name: x\r\n  path: \"./api\" # ours\r\n# theirs\r\n- path: third-party/\r\n",
        ),
        (
            "buf.yaml",
            "version: v2\nmodules: [{path: api}, {path: 'third-party'}]",
        ),
        (
            "buf.work.yaml",
            "version: v1\ndirectories:\n  - api\n  - third-party\n",
        ),
    ] {
        let tree = Tree::new();
        tree.write(name, yaml);
        tree.write("third-party/money.proto", "package m;");
        for main in ["api/events/a.proto", "old/a.proto"] {
            tree.write(main, "package p;\n import 'money.proto';");
        }
        let set = tree.compile("api/events/a.proto", &[]).expect(yaml);
        assert_eq!(files(&set), ["money.proto m", "events/a.proto p"]);
        assert_refused(
            tree.compile("old/a.proto", &[]),
            "old/a.proto:2:2: import \"money.proto\" is not found",
        );
    }
}

#[test]
fn a_copy_of_protovalidate_counts_and_one_of_a_well_known_type_does_not() {
    let tree = Tree::new();
    tree.write(
        "a.proto",
        "import 'google/protobuf/empty.proto'; import 'buf/validate/validate.proto';",
    );
    tree.write("google/protobuf/empty.proto", "edition = '2099';");
    tree.write("buf/validate/validate.proto", "package own;");
    let set = tree.compile("a.proto", &[]).unwrap();
    assert_eq!(files(&set)[1], "buf/validate/validate.proto own");
}

#[test]
fn a_bad_import_is_refused_at_its_place() {
    for name in ["../a.proto", "/a.proto", "./a.proto", r"a\\b.proto", ""] {
        assert_refused(
            compiled(format!("import '{name}';")),
            "must be a path below",
        );
    }
    let tree = Tree::new();
    tree.write("a.proto", "import 'b.proto';");
    for (imported, cause) in [
        (
            "\nimport 'a.proto';",
            "b.proto:2:1: import \"a.proto\" makes a cycle: a.proto -> b.proto -> a.proto",
        ),
        (
            "// New.\nedition = \"2099\";",
            "b.proto:2:1: edition 2099 is not supported",
        ),
    ] {
        tree.write("b.proto", imported);
        assert_refused(tree.compile("a.proto", &[]), cause);
    }
}

#[test]
fn imports_are_limited_in_number_depth_and_size() {
    let tree = Tree::new();
    for index in 0..=IMPORTS_MAX {
        tree.write(&format!("{index}.proto"), "");
    }
    tree.write("a.proto", imports(IMPORTS_MAX + 1));
    assert_refused(
        tree.compile("a.proto", &[]),
        &format!("a.proto:{}:1: import", IMPORTS_MAX + 1),
    );
    for index in 0..=IMPORT_DEPTH_MAX {
        tree.write(
            &format!("{index}.proto"),
            format!("import '{}.proto';", index + 1),
        );
    }
    tree.compile("1.proto", &[]).unwrap();
    assert_refused(tree.compile("0.proto", &[]), "imports deep");
    let full_files = IMPORTED_BYTES_MAX / FILE_BYTES_MAX;
    for index in 0..full_files {
        tree.write(
            &format!("{index}.proto"),
            format!("//  {}", "😀".repeat(FILE_BYTES_MAX / 4 - 1)),
        );
    }
    assert_refused(
        tree.compile("a.proto", &[]),
        &format!("\"{full_files}.proto\" exceeds the limit"),
    );
    assert_refused(
        compiled(" ".repeat(FILE_BYTES_MAX + 1)),
        "more than 2097152 bytes",
    );
}

#[test]
fn public_imports_are_passed_on_through_chains_that_meet() {
    let tree = Tree::new();
    tree.write("0.proto", "message First {}");
    for index in 1..50 {
        tree.write(
            &format!("{index}.proto"),
            imports(index).replace("import", "import public"),
        );
    }
    tree.write("open.proto", "import public '49.proto';");
    tree.write("closed.proto", "import '49.proto';");
    let through = |name: &str| {
        tree.write(
            "a.proto",
            format!("import '{name}.proto'; message M {{ optional First f = 1; }}"),
        );
        tree.compile("a.proto", &[])
    };
    kelda_schema::Schema::load(&through("open").unwrap(), "M").unwrap();
    assert_refused(through("closed"), "'First' is not defined");
}

#[test]
fn the_statements_of_all_files_are_limited() {
    let tree = Tree::new();
    tree.write("a.proto", imports(2));
    tree.write("0.proto", "message M {}");
    tree.write("1.proto", ";".repeat(STATEMENTS_MAX));
    assert_refused(
        tree.compile("a.proto", &[]),
        &format!("1.proto:1:{}: the files have more than", STATEMENTS_MAX - 2),
    );
}

#[test]
fn a_package_hides_a_name_only_from_the_files_that_import_it() {
    let tree = Tree::new();
    tree.write("ads.proto", "package acme.google; message Ad {}");
    tree.write("buffer.proto", "package acme.buf;");
    tree.write(
        "campaign.proto",
        "package acme.shop; import 'ads.proto'; import 'buffer.proto';
        message Campaign { optional google.Ad ad = 1; }",
    );
    let order = "package acme.shop; import 'google/protobuf/empty.proto'; import 'campaign.proto';
        import 'buf/validate/validate.proto';
        message Order { optional google.protobuf.Empty a = 1 [(buf.validate.field).required = true]; }";
    tree.write("order.proto", order);
    let set = tree.compile("order.proto", &[]).unwrap();
    let set = FileDescriptorSet::decode(set.as_slice()).unwrap();
    let field = &set.file.last().unwrap().message_type[0].field[0];
    assert_eq!(field.type_name(), ".google.protobuf.Empty");

    tree.write("order.proto", format!("import 'ads.proto'; {order}"));
    assert_refused(
        tree.compile("order.proto", &[]),
        "acme.google.protobuf.Empty",
    );
}

#[test]
fn an_import_for_options_gives_no_type() {
    let tree = Tree::new();
    tree.write("plain.proto", "package p; message Foo {}");
    tree.write(
        "options.proto",
        "package p.q; message Foo {} message Bar {}",
    );
    let head =
        "edition = '2024'; package p.q; import 'plain.proto'; import option 'options.proto';";
    tree.write("a.proto", format!("{head} message M {{ Foo foo = 1; }}"));
    let set = tree.compile("a.proto", &[]).unwrap();
    let set = FileDescriptorSet::decode(set.as_slice()).unwrap();
    let field = &set.file.last().unwrap().message_type[0].field[0];
    assert_eq!(field.type_name(), ".p.Foo");

    for name in ["Bar", ".p.q.Foo"] {
        tree.write("a.proto", format!("{head} message M {{ {name} it = 1; }}"));
        assert_refused(tree.compile("a.proto", &[]), "for its options alone");
    }
}
