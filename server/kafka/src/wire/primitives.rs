//! Slices and varints, for messages and records alike. Each reading function advances its input.

use crate::Cause;

#[inline]
pub(crate) fn take<'a>(input: &mut &'a [u8], length: usize) -> Result<&'a [u8], Cause> {
    input.split_off(..length).ok_or(Cause::Truncated)
}

#[inline]
pub(crate) fn array<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], Cause> {
    let (taken, rest) = input.split_first_chunk().ok_or(Cause::Truncated)?;
    *input = rest;
    Ok(*taken)
}

/// Interprets a length, of which -1 means null.
#[inline]
pub(crate) fn nullable(length: i64) -> Result<Option<usize>, Cause> {
    match length {
        -1 => Ok(None),
        _ => usize::try_from(length)
            .map(Some)
            .map_err(|_| Cause::Negative),
    }
}

/// Reads an unsigned varint of at most `BITS` bits.
#[inline]
pub(crate) fn varint<const BITS: u32>(input: &mut &[u8]) -> Result<u64, Cause> {
    let (mut value, mut shift) = (0, 0);
    loop {
        let [byte] = array(input)?;
        if BITS - shift <= 7 && byte >> (BITS - shift) != 0 {
            return Err(Cause::Varint);
        }
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
        shift += 7;
    }
}

/// Reads a zigzag varint of at most `BITS` bits.
#[inline]
pub(crate) fn signed<const BITS: u32>(input: &mut &[u8]) -> Result<i64, Cause> {
    let value = varint::<BITS>(input)?;
    Ok((value >> 1) as i64 ^ -((value & 1) as i64))
}

#[inline]
pub(crate) fn put_varint(output: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        output.push(value as u8 | 0x80);
        value >>= 7;
    }
    output.push(value as u8);
}

#[inline]
pub(crate) fn put_signed(output: &mut Vec<u8>, value: i64) {
    put_varint(output, zigzag(value));
}

/// How many bytes [`put_signed`] writes.
#[inline]
pub(crate) fn signed_size(value: i64) -> usize {
    (zigzag(value) | 1).ilog2() as usize / 7 + 1
}

#[inline]
fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}
