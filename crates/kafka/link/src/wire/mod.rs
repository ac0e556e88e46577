//! The two requests that carry records, encoded and decoded by hand.
//!
//! The problem: the protocol library copies records and owns what it decodes, but a mirror wants to pass on
//! the bytes that it received and change a few of them in place. The idea: use fixed versions without
//! flexible fields, which every broker from 2.8 to 4.x supports, and slices of the response instead of
//! copies.

pub mod fetch;
pub mod produce;

use bytes::{Buf, BufMut, BytesMut};

/// A response that ends too early or has an impossible value.
#[derive(Debug, PartialEq, Eq)]
pub struct MalformedResponse;

fn put_string(bytes: &mut BytesMut, text: &str) {
    // The longest topic name has 249 characters.
    bytes.put_i16(i16::try_from(text.len()).unwrap_or(i16::MAX));
    bytes.put_slice(text.as_bytes());
}

fn get_i16(bytes: &mut BytesMut) -> Result<i16, MalformedResponse> {
    bytes.try_get_i16().map_err(|_| MalformedResponse)
}

fn get_i32(bytes: &mut BytesMut) -> Result<i32, MalformedResponse> {
    bytes.try_get_i32().map_err(|_| MalformedResponse)
}

fn get_i64(bytes: &mut BytesMut) -> Result<i64, MalformedResponse> {
    bytes.try_get_i64().map_err(|_| MalformedResponse)
}

fn get_bytes(bytes: &mut BytesMut, length: usize) -> Result<BytesMut, MalformedResponse> {
    if bytes.len() < length { Err(MalformedResponse) } else { Ok(bytes.split_to(length)) }
}

fn get_string(bytes: &mut BytesMut) -> Result<String, MalformedResponse> {
    get_nullable_string(bytes)?.ok_or(MalformedResponse)
}

fn get_nullable_string(bytes: &mut BytesMut) -> Result<Option<String>, MalformedResponse> {
    let length = get_i16(bytes)?;
    if length < 0 {
        return Ok(None);
    }
    let text = get_bytes(bytes, usize::from(length.unsigned_abs()))?;
    String::from_utf8(text.to_vec()).map(Some).map_err(|_| MalformedResponse)
}

/// Reads as many elements as the response announces. A null array is empty.
fn get_array<T>(
    bytes: &mut BytesMut,
    element: impl Fn(&mut BytesMut) -> Result<T, MalformedResponse>,
) -> Result<Vec<T>, MalformedResponse> {
    let count = get_i32(bytes)?;
    (0..count).map(|_| element(bytes)).collect()
}
