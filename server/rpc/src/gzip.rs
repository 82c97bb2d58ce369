//! Decompresses requests, within a limit: gzip expands its input up to a thousand times.

use std::io::Read;

use flate2::bufread::MultiGzDecoder;

use crate::auth::caller::Caller;

/// The largest decompressed request of a signed-in user or a public caller.
pub const END_USER_REQUEST_BYTES_MAX: usize = 64 << 10;

/// The reason why a request could not be decompressed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("expected at most {0} bytes after decompression")]
    TooLarge(usize),
    #[error("expected gzip data: {0}")]
    Invalid(#[from] std::io::Error),
}

/// Returns the limit for this caller's decompressed requests. `bytes_max` is the limit for a caller with an API key.
pub(crate) fn decompressed_bytes_max(caller: &Caller, bytes_max: usize) -> usize {
    match caller {
        Caller::User(_) | Caller::Public(_) => bytes_max.min(END_USER_REQUEST_BYTES_MAX),
        // `NoKeyRequired` needs no API key for this call, whereas `Public` lacks one and may make only public calls.
        Caller::ApiKey(_) | Caller::Node(_) | Caller::NoKeyRequired => bytes_max,
    }
}

/// Decompresses all members of a gzip stream, and stops as soon as the output exceeds `bytes_max`.
pub(crate) fn decompress(compressed: &[u8], bytes_max: usize) -> Result<Vec<u8>, Error> {
    let mut output = Vec::new();
    MultiGzDecoder::new(compressed).take(bytes_max as u64 + 1).read_to_end(&mut output)?;
    if output.len() > bytes_max { Err(Error::TooLarge(bytes_max)) } else { Ok(output) }
}

/// Lets a generated service accept gzip. The size limit applies before and after decompression.
#[macro_export]
macro_rules! with_gzip {
    ($service:expr, $bytes_max:expr) => {
        $service.accept_compressed(tonic::codec::CompressionEncoding::Gzip).max_decoding_message_size($bytes_max)
    };
}
