//! The encryption of an object. Each object has a key of its own, so no nonce can repeat.

use super::random;
use crate::keys::Key;
use crate::{Error, Fault, KeyId, Keys, Result};
use bytes::{Buf, Bytes, BytesMut};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, Nonce};
use ring::error::Unspecified;
use ring::hkdf::{HKDF_SHA256, Salt};

const MAGIC: &[u8] = b"PRIMACYB";
const VERSION: u8 = 1;
const SALT_BYTES: usize = 32;
const HEAD_BYTES: usize = MAGIC.len() + 1 + size_of::<KeyId>() + SALT_BYTES;
/// What the envelope adds to the content.
pub(crate) const ADDED_BYTES: usize = HEAD_BYTES + MAX_TAG_LEN;

/// Encrypts in place. `path` is the object's name with its group.
pub(crate) fn seal(keys: &Keys, path: &str, mut content: Vec<u8>) -> Result<Bytes> {
    let (key, salt) = (keys.newest(), random::<SALT_BYTES>()?);
    let head = [MAGIC, &[VERSION], &key.id.0, &salt].concat();
    derive(key, &salt)
        .and_then(|key| key.seal_in_place_append_tag(nonce(), covered(&head, path), &mut content))
        .map_err(|_| Error::Config(format!("cannot encrypt {path}")))?;
    content.splice(..0, head);
    Ok(content.into())
}

pub(crate) fn open(keys: &Keys, path: &str, object: Bytes) -> Result<Bytes, Fault> {
    let mut object = BytesMut::from(object);
    let (head, body) = object.split_at_mut_checked(HEAD_BYTES).ok_or(Fault::Damaged)?;
    let (id, salt) = match head.strip_prefix(MAGIC) {
        Some([VERSION, rest @ ..]) => rest.split_first_chunk().ok_or(Fault::Damaged)?,
        Some([version, ..]) if *version > VERSION => return Err(Fault::NewerFormat(*version)),
        _ => return Err(Fault::Damaged),
    };
    let key = keys.get(KeyId(*id)).ok_or(Fault::UnknownKey(KeyId(*id)))?;
    let opened = derive(key, salt).and_then(|key| key.open_in_place(nonce(), covered(head, path), body));
    let length = opened.map_err(|_| Fault::Damaged)?.len();
    object.advance(HEAD_BYTES);
    object.truncate(length);
    Ok(object.freeze())
}

fn derive(key: &Key, salt: &[u8]) -> Result<LessSafeKey, Unspecified> {
    let extracted = Salt::new(HKDF_SHA256, salt).extract(&*key.secret);
    Ok(LessSafeKey::new(extracted.expand(&[b"primacy backup object"], &AES_256_GCM)?.into()))
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

fn covered(head: &[u8], path: &str) -> Aad<Vec<u8>> {
    Aad::from([head, path.as_bytes()].concat())
}
