//! Distinguished names as text, in whichever string type a CA has written them.

use x509_parser::{
    asn1_rs::Tag,
    objects::{oid_registry, oid2abbrev},
    x509::{AttributeTypeAndValue, X509Name},
};

/// The value of an attribute. None if it is no string, or is malformed: a lossy name could be that of another client.
pub(crate) fn value(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let bytes = attribute.as_slice();
    let utf8 = || String::from_utf8(bytes.to_vec()).ok();
    match attribute.attr_value().tag() {
        Tag::BmpString => {
            let (units, []) = bytes.as_chunks::<2>() else {
                return None;
            };
            let units = units.iter().map(|it| u16::from_be_bytes(*it));
            char::decode_utf16(units).map(Result::ok).collect()
        }
        Tag::UniversalString => {
            let (units, []) = bytes.as_chunks::<4>() else {
                return None;
            };
            let letter = |unit: &[u8; 4]| char::from_u32(u32::from_be_bytes(*unit));
            units.iter().map(letter).collect()
        }
        // CAs fill it with UTF-8 or with Latin-1.
        Tag::T61String => utf8().or_else(|| Some(bytes.iter().map(|it| char::from(*it)).collect())),
        Tag::Utf8String
        | Tag::PrintableString
        | Tag::Ia5String
        | Tag::NumericString
        | Tag::VisibleString
        | Tag::GeneralString => utf8(),
        _ => None,
    }
}

/// As in `O=ops, CN=app`.
pub(crate) fn text(name: &X509Name<'_>) -> String {
    let attributes = name.iter_attributes().map(|it| {
        let kind = oid2abbrev(it.attr_type(), oid_registry());
        let kind = kind.map_or_else(|_| it.attr_type().to_id_string(), str::to_owned);
        let value = value(it).unwrap_or_else(|| it.as_slice().escape_ascii().to_string());
        format!("{kind}={value}")
    });
    Vec::from_iter(attributes).join(", ")
}
