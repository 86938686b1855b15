use kelda_schema::wire::{self, DEPTH_MAX, Error, Field, NUMBER_MAX, Value, WireType};
use proptest::prelude::*;
use prost::encoding;

proptest! {
    #[test]
    fn fields_are_read_and_written_as_prost_does(number in 1..=NUMBER_MAX, bits: u64, shift in 0..64, bytes: Vec<u8>) {
        let (mut theirs, mut ours, bits) = (Vec::new(), Vec::new(), bits >> shift);
        encoding::uint64::encode(number, &bits, &mut theirs);
        encoding::fixed64::encode(number, &bits, &mut theirs);
        encoding::group::encode(number, &true, &mut theirs);
        encoding::fixed32::encode(number, &(bits as u32), &mut theirs);
        encoding::bytes::encode(number, &bytes, &mut theirs);
        let values = [
            Value::Varint(bits), Value::Fixed64(bits), Value::Group(&[8, 1]), Value::Fixed32(bits as u32), Value::Bytes(&bytes),
        ];
        assert_eq!(Vec::from_iter(wire::fields(&theirs)), values.map(|value| Ok(Field { number, value })));
        for value in values {
            wire::put(&mut ours, number, value);
        }
        assert_eq!(ours, theirs);
    }
}

#[test]
fn malformed_bytes_give_one_error_and_end() {
    let cases: [(&[u8], Error); 12] = [
        (b"\x08", Error::Truncated),
        (b"\x08\x80", Error::Truncated),
        (b"\x0a\x02a", Error::Truncated),
        (b"\x0dabc", Error::Truncated),
        (b"\x0b\x08\x01", Error::Truncated),
        (
            b"\x0a\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
            Error::Truncated,
        ),
        (
            b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02",
            Error::Varint,
        ),
        (b"\x07\x08\x01", Error::Number),
        (b"\x80\x80\x80\x80\x10\x01", Error::Number),
        (b"\x0e\x08\x01", Error::WireType),
        (b"\x0c", Error::Group),
        (b"\x0b\x14", Error::Group),
    ];
    for (bytes, error) in cases {
        assert_eq!(
            Vec::from_iter(wire::fields(bytes).take(2)),
            [Err(error)],
            "{bytes:?}"
        );
    }
}

#[test]
fn groups_nest_up_to_the_limit() {
    let read = |depth| {
        wire::fields(&[vec![0x0b; depth], vec![0x0c; depth]].concat()).find_map(Result::err)
    };
    assert_eq!(
        (read(DEPTH_MAX), read(DEPTH_MAX + 1)),
        (None, Some(Error::Depth))
    );
}

#[test]
fn packed_and_signed_values_are_read() {
    let values = Vec::from_iter(wire::packed(&[1, 0xac, 2, 0x80], WireType::Varint).take(4));
    assert_eq!(
        values,
        [
            Ok(Value::Varint(1)),
            Ok(Value::Varint(300)),
            Err(Error::Truncated)
        ]
    );
    assert_eq!([1, 2, u64::MAX].map(wire::zigzag64), [-1, 1, i64::MIN]);
    assert_eq!(
        [1, (1 << 32) + 2, u32::MAX.into()].map(wire::zigzag32),
        [-1, 1, i32::MIN]
    );
}
