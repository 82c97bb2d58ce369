//! The key type of the overlay, the write buffer on top of the store. It compares as a few integers, and needs no
//! allocation if it is short, as nearly all keys are.

/// Number of bytes stored inline.
const HEAD_BYTES: usize = 32;

/// A key that sorts in the order of its bytes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OverlayKey {
    /// The first bytes as big-endian integers, padded with zeros.
    head: [u64; HEAD_BYTES / 8],
    /// The remaining bytes.
    tail: Box<[u8]>,
    /// The total length. It sorts a key before the same key with trailing zeros.
    length: usize,
}

impl From<&[u8]> for OverlayKey {
    fn from(bytes: &[u8]) -> OverlayKey {
        let mut head = [0; HEAD_BYTES];
        let head_length = bytes.len().min(HEAD_BYTES);
        head[..head_length].copy_from_slice(&bytes[..head_length]);
        let (numbers, _) = head.as_chunks::<8>();
        OverlayKey {
            head: std::array::from_fn(|index| u64::from_be_bytes(numbers[index])),
            tail: bytes[head_length..].into(),
            length: bytes.len(),
        }
    }
}

impl OverlayKey {
    /// Calls `visit` with the key's bytes.
    pub(super) fn with_bytes<T>(&self, visit: impl FnOnce(&[u8]) -> T) -> T {
        if !self.tail.is_empty() {
            return visit(&self.to_vec());
        }
        visit(&self.head_bytes()[..self.length])
    }

    pub(super) fn to_vec(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.length);
        bytes.extend_from_slice(&self.head_bytes()[..self.length.min(HEAD_BYTES)]);
        bytes.extend_from_slice(&self.tail);
        bytes
    }

    fn head_bytes(&self) -> [u8; HEAD_BYTES] {
        let mut bytes = [0; HEAD_BYTES];
        for (chunk, number) in bytes.as_chunks_mut::<8>().0.iter_mut().zip(self.head) {
            *chunk = number.to_be_bytes();
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Generates keys with few distinct bytes, including zero, and lengths near `HEAD_BYTES`, so that one is often a
    /// prefix of another.
    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![
            proptest::collection::vec(0u8..2, 0..4),
            (28usize..36, 0u8..2, 0u8..2).prop_map(|(length, fill, last)| {
                let mut bytes = vec![fill; length];
                bytes.push(last);
                bytes
            }),
            proptest::collection::vec(any::<u8>(), 0..80),
        ]
    }

    proptest! {
        /// Fails if `length` is not compared, or is compared before the bytes.
        #[test]
        fn keys_are_in_the_order_of_their_bytes(one in bytes(), other in bytes()) {
            let a = OverlayKey::from(one.as_slice());
            let b = OverlayKey::from(other.as_slice());
            prop_assert_eq!(a.cmp(&b), one.cmp(&other));
            prop_assert_eq!(a == b, one == other);
            prop_assert_eq!(a.to_vec(), one.clone());
            a.with_bytes(|bytes| assert_eq!(bytes, one));
        }
    }
}
