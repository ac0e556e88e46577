//! The slot of a key in a Redis Cluster.

const SLOTS: u16 = 16_384;

/// CRC-16/XMODEM of the key or of its hash tag, as the specification of Redis Cluster defines it.
pub fn slot(key: &[u8]) -> u16 {
    let rest = key.splitn(2, |byte| *byte == b'{').nth(1).unwrap_or_default();
    let tag = rest.iter().position(|byte| *byte == b'}').filter(|end| *end > 0).map(|end| &rest[..end]);
    let shift = |crc: u16, _| if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
    tag.unwrap_or(key).iter().fold(0, |crc, byte| (0..8).fold(crc ^ (u16::from(*byte) << 8), shift)) % SLOTS
}
