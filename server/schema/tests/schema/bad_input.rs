//! Descriptors that no compiler writes, and the limits.

use kelda_schema::{Schema, SchemaError, limits};
use prost::Message;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FileDescriptorProto, FileDescriptorSet};

use crate::{ROOT, compile, nested, order, source};

/// The words of the refusal, and the edit that earns it.
type Case<T> = (&'static str, fn(&mut T));

const BODY: &str = "optional bytes id = 1; map<string, int32> tags = 2; oneof kind { int32 a = 3; } optional group Gift = 4 {}
    reserved 10 to 19; extensions 20 to 29; extend Order { optional int32 x = 20; optional int32 y = 21; }
    enum State { OPEN = 0; reserved 1 to 2, 3; }";

fn assert_refused(words: &str, edit: impl FnOnce(&mut Vec<FileDescriptorProto>)) {
    let mut set =
        FileDescriptorSet::decode(order(2, BODY).descriptor_set().clone()).expect("it decodes");
    edit(&mut set.file);
    let error = Schema::load(&set.encode_to_vec(), ROOT)
        .expect_err(words)
        .to_string();
    assert!(
        error.contains(words) && error.len() < 700 && !error.contains('\n'),
        "{words}: {error}"
    );
}

#[test]
fn broken_files_are_refused_with_the_cause() {
    let cases: [Case<FileDescriptorProto>; 6] = [
        ("order.proto: its edition is neither", |file| {
            file.syntax = Some("editions".into());
        }),
        ("neither proto2 nor", |file| {
            file.syntax = Some("proto4".into());
        }),
        ("proto3 has no", |file| file.syntax = Some("proto3".into())),
        ("order.proto imports a\\n", |file| {
            file.dependency.push("a\n".repeat(999));
        }),
        ("imports itself", |file| {
            file.dependency.push("order.proto".into());
        }),
        ("printable name", |file| file.name = Some("a\nb".into())),
    ];
    for (words, edit) in cases {
        assert_refused(words, |files| edit(&mut files[0]));
    }
    for (words, name, package, message) in [
        ("two different files", "order.proto", "shop", "Other"),
        ("both order.proto and b.proto", "b.proto", "shop", "Order"),
        (
            "well-known type",
            "b.proto",
            "google.protobuf",
            "FieldOptions",
        ),
        ("its package", "b.proto", "a..b", "Other"),
        (
            "levels of packages",
            "b.proto",
            &["a"; 33].join("."),
            "Other",
        ),
    ] {
        assert_refused(words, |files| {
            let bytes = [
                nested(1, &[name.as_bytes()]),
                nested(2, &[package.as_bytes()]),
                named(4, message, &[]),
            ];
            files[0].dependency.push(name.into());
            files.push(FileDescriptorProto::decode(bytes.concat().as_slice()).unwrap());
        });
    }
}

#[test]
fn broken_fields_are_refused_with_the_cause() {
    let cases: [Case<DescriptorProto>; 14] = [
        ("valid name", |it| it.field[0].name = Some("a.b".into())),
        ("valid name", |it| it.field[0].name = None),
        ("valid type", |it| it.field[0].r#type = Some(99)),
        ("valid type", |it| {
            it.field[0].type_name = Some("Order".into());
        }),
        ("valid label", |it| it.field[2].set_label(Label::Repeated)),
        ("oneof does not exist", |it| {
            it.field[2].oneof_index = Some(-1);
        }),
        ("needs a field", |it| it.field[2].oneof_index = None),
        ("only they", |it| {
            it.field[0].extendee = Some("Order".into());
        }),
        ("escaped", |it| {
            it.field[0].default_value = Some(r"\\\777".into());
        }),
        ("escaped", |it| {
            it.field[0].default_value = Some(r"\x€".into());
        }),
        ("only its map field", |it| {
            it.field[1].set_label(Label::Optional);
        }),
        ("its own type", |it| {
            it.field[3].type_name = Some("Order".into());
        }),
        ("order.proto: field number '2'", |it| {
            it.field[0].number = Some(2);
        }),
        ("same number", |it| it.extension[1].number = Some(20)),
    ];
    for (words, edit) in cases {
        assert_refused(words, |files| edit(&mut files[0].message_type[0]));
    }
    order(2, r#"optional bytes id = 1 [default = "\\777\377"];"#);
}

#[test]
fn broken_types_are_refused_with_the_cause() {
    let cases: [Case<DescriptorProto>; 9] = [
        ("map entry", |it| it.nested_type[0].field.truncate(1)),
        ("map entry", |it| {
            it.nested_type[0].field[0].set_type(Type::Float);
        }),
        ("map entry", |it| {
            it.nested_type[0].field[1].number = Some(3);
        }),
        ("map entry", |it| {
            it.nested_type[0].field[1].set_label(Label::Repeated);
        }),
        ("overlaps", |it| it.reserved_range[0].end = Some(21)),
        ("overlaps", |it| it.reserved_range[0].end = Some(-1)),
        ("overlaps", |it| {
            it.enum_type[0].reserved_range[0].end = Some(3);
        }),
        ("uninterpreted", |it| {
            it.options
                .get_or_insert_default()
                .uninterpreted_option
                .push(Default::default());
        }),
        ("message_set", |it| {
            it.options.get_or_insert_default().message_set_wire_format = Some(true);
        }),
    ];
    for (words, edit) in cases {
        assert_refused(words, |files| edit(&mut files[0].message_type[0]));
    }
}

#[test]
fn names_of_fields_may_be_similar_but_proto3_needs_distinct_json_names() {
    let proto3 = |other: &str| {
        let fields = [
            named(2, "user_name", &[&[0x18, 1, 0x28, 9]]),
            named(2, other, &[&[0x18, 2, 0x28, 9]]),
        ];
        Schema::load(&set(&[], &fields.concat()), ROOT).unwrap();
        Schema::load(&set(&nested(12, &[b"proto3"]), &fields.concat()), ROOT)
    };
    proto3("username").unwrap();
    let error = proto3("userName").unwrap_err().to_string();
    assert!(error.contains("JSON name"), "{error}");
}

#[test]
fn an_edition_needs_no_files_for_its_options_but_that_of_the_rules() {
    let with_imports = |imports: &[(u32, &str)]| {
        let imports = each(imports.len(), |it| {
            nested(imports[it].0, &[imports[it].1.as_bytes()])
        });
        let edition_2024 = [nested(12, &[b"editions"]), vec![0x70, 0xe9, 7]].concat();
        Schema::load(&set(&[imports, edition_2024].concat(), &[]), ROOT)
    };
    let absent = [
        (3, "google/protobuf/java_features.proto"),
        (15, "team.proto"),
    ];
    assert_eq!(with_imports(&absent), Ok(with_imports(&[]).unwrap()));
    let rules = with_imports(&[(15, "buf/validate/validate.proto")]);
    assert!(matches!(rules, Err(SchemaError::MissingImport { .. })));
}

fn named(number: u32, name: &str, rest: &[&[u8]]) -> Vec<u8> {
    nested(number, &[&nested(1, &[name.as_bytes()]), &rest.concat()])
}

/// A descriptor set with more bytes in the root's file and in the root.
fn set(in_file: &[u8], in_root: &[u8]) -> Vec<u8> {
    named(
        1,
        "order.proto",
        &[
            &nested(2, &[b"shop"]),
            in_file,
            &named(4, "Order", &[in_root]),
        ],
    )
}

fn each(count: usize, item: impl Fn(usize) -> Vec<u8>) -> Vec<u8> {
    (0..count).flat_map(item).collect()
}

#[track_caller]
fn assert_limit(limit: usize, build: impl Fn(usize) -> Vec<u8>) {
    let schema = Schema::load(&build(limit), ROOT).expect("the limit itself is allowed");
    assert_eq!(
        Schema::load(schema.descriptor_set(), ROOT).as_ref(),
        Ok(&schema)
    );
    let refused = Schema::load(&build(limit + 1), ROOT);
    assert!(
        matches!(refused, Err(SchemaError::TooLarge { max, .. }) if max == limit),
        "{refused:?}"
    );
}

#[test]
fn sizes_have_exact_limits() {
    let padded = |size: usize, build: fn(&[u8]) -> Vec<u8>| {
        let overhead = build(&vec![0; size]).len() - size;
        build(&vec![0; size - overhead])
    };
    assert_limit(limits::INPUT_BYTES_MAX, |size| {
        padded(size, |pad| [set(&[], &[]), nested(2, &[pad])].concat())
    });
    assert_limit(limits::SCHEMA_BYTES_MAX, |size| {
        padded(size, |pad| set(&[], &nested(10, &[pad])))
    });
    assert_limit(limits::OPTIONS_BYTES_MAX, |size| {
        set(
            &[],
            &nested(7, &[&padded(size, |pad| nested(5000, &[pad]))]),
        )
    });
    assert_limit(limits::NAME_BYTES_MAX, |size| {
        set(&named(4, &"a".repeat(size - "shop.".len()), &[]), &[])
    });
    // The stored form has the full name of a field's type, after a dot.
    assert_limit(limits::NAME_BYTES_MAX, |size| {
        let name = "a".repeat(size - "shop.".len());
        let field = named(2, "f", &[&[0x18, 1], &nested(6, &[name.as_bytes()])]);
        set(&named(4, &name, &[]), &field)
    });
    assert_limit(limits::DEFAULT_BYTES_MAX, |size| {
        compiled(&format!(
            "optional string a = 1 [default = '{}'];",
            "a".repeat(size)
        ))
    });
}

#[test]
fn depths_have_exact_limits() {
    assert_limit(limits::NESTING_MAX, |depth| {
        set(
            &[],
            &(1..depth).fold(Vec::new(), |inner, _| named(3, "M", &[&inner])),
        )
    });
    assert_limit(limits::NESTING_MAX, |depth| {
        let option = (0..depth).fold(vec![8, 1], |inner, _| nested(5000, &[&inner]));
        set(&[], &nested(7, &[&option]))
    });
    assert_limit(limits::IMPORT_DEPTH_MAX, |depth| {
        let chain = each(depth - 1, |index| {
            named(1, &index.to_string(), &[&import(index + 1)])
        });
        [set(&import(0), &[]), chain, empty_file(depth - 1)].concat()
    });
}

#[test]
fn counts_have_exact_limits() {
    assert_limit(limits::FILES_MAX, |count| {
        [set(&each(count - 1, import), &[]), each(count, empty_file)].concat()
    });
    assert_limit(limits::IMPORTS_MAX, |count| {
        [set(&import(0).repeat(count), &[]), empty_file(0)].concat()
    });
    assert_limit(limits::INPUT_DECLARATIONS_MAX, |count| {
        [set(&[], &[]), empty_file(0).repeat(count - 2)].concat()
    });
    assert_limit(limits::DECLARATIONS_MAX, |count| {
        set(
            &each(count - 1, |index| named(4, &format!("M{index}"), &[])),
            &[],
        )
    });
    assert_limit(limits::OPTION_VALUES_MAX, |count| {
        let options =
            |number, values: usize| nested(number, &[&nested(5000, &[&[8, 1].repeat(values - 1)])]);
        set(&options(8, count / 2), &options(7, count - count / 2))
    });
    for (start, item, end) in [
        ("oneof o {", "int32 f# = #;", "}"),
        ("", "reserved #;", ""),
        (
            "extensions 1 to max; extend Order {",
            "optional int32 f# = #;",
            "}",
        ),
    ] {
        assert_limit(limits::LIST_LENGTH_MAX, |count| {
            let items =
                String::from_iter((1..=count).map(|number| item.replace('#', &number.to_string())));
            compiled(&[start, &items, end].concat())
        });
    }
}

fn compiled(body: &str) -> Vec<u8> {
    compile(&[(
        "order.proto",
        &source(2, &format!("message Order {{ {body} }}")),
    )])
}

fn import(index: usize) -> Vec<u8> {
    nested(3, &[index.to_string().as_bytes()])
}

fn empty_file(index: usize) -> Vec<u8> {
    named(1, &index.to_string(), &[])
}
