//! Receives a form with the spreadsheet of an import, and limits the files that a node holds in memory at once.
//!
//! Each file needs a **permit** of a semaphore. A file that gets none is read and discarded.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures::{Stream, StreamExt};
use node::error::Error;
use node::ports::BodyMemoryMeter;
use pages::Language;
use sha2::{Digest, Sha256};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The limit on a form without its file.
pub const FORM_BYTES_MAX: usize = 64 << 10;
/// The number of permits. Only one import runs at a time; the other permits are for a double click and for a slow
/// connection.
pub const UPLOADS_MAX: usize = 3;
pub const IMPORT_BUSY_ERROR: Error =
    Error::Overloaded { what: "the node's one place for an import", retry_after: Duration::from_secs(5) };
const FILE_BYTES_MAX: usize = (tables::spreadsheet::FILE_MIB_MAX as usize) << 20;
/// The limit on the bytes that the parser buffers while it looks for the start of a field.
const UNPARSED_BYTES_MAX: usize = 1 << 20;
/// The bytes that each field counts towards `FORM_BYTES_MAX`, in addition to its name and value.
const FIELD_OVERHEAD_BYTES: usize = 64;

/// An uploaded file. It keeps its permit until the import has ended and the response is sent.
#[derive(Default)]
pub struct Upload {
    pub bytes: Vec<u8>,
    pub sha256: [u8; 32],
    /// Whether the file was discarded, because the node had no permit for it.
    pub is_discarded: bool,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Upload {
    /// Turns `page` into a response body that keeps the upload's permit until it is sent. The page embeds the result
    /// file, so it may be large too.
    pub fn keep_permit_until_sent(self: Arc<Self>, page: String) -> Bytes {
        struct PageWithUpload(String, #[expect(dead_code, reason = "it is only dropped")] Arc<Upload>);
        impl AsRef<[u8]> for PageWithUpload {
            fn as_ref(&self) -> &[u8] {
                self.0.as_bytes()
            }
        }
        Bytes::from_owner(PageWithUpload(page, self))
    }
}

/// Returns the names and values of a multipart form's fields, and its file.
pub async fn receive(
    body: Body,
    boundary: String,
    permits: &Arc<Semaphore>,
    meter: Option<&BodyMemoryMeter>,
    language: Language,
) -> Result<(Vec<(String, String)>, Upload), Error> {
    let length = body.size_hint().exact().map_or(FILE_BYTES_MAX, |length| FILE_BYTES_MAX.min(length as usize));
    let limits = multer::SizeLimit::new()
        .whole_stream((FILE_BYTES_MAX + FORM_BYTES_MAX) as u64)
        .per_field(FORM_BYTES_MAX as u64)
        .for_field("file", FILE_BYTES_MAX as u64);
    let constraints = multer::Constraints::new().size_limit(limits);
    let unparsed = Arc::new(AtomicUsize::new(0));
    let mut parts = multer::Multipart::with_constraints(paced_chunks(body, unparsed.clone()), boundary, constraints);
    let mib = FILE_BYTES_MAX >> 20;
    let unreadable = |_| {
        let text = match language {
            Language::Korean => format!("파일이 끝까지 전송되지 않았거나 {mib} MiB를 넘습니다."),
            Language::English => format!("The upload was incomplete, or the file has more than {mib} MiB."),
        };
        Error::invalid("file", text).translated()
    };
    // Without a permit the form is still read to its end, or the browser would not show the response.
    let permit = permits.clone().try_acquire_owned().ok();
    let mut upload = Upload { is_discarded: permit.is_none(), _permit: permit, ..Upload::default() };
    let mut params = Vec::new();
    let mut form_bytes = 0;
    loop {
        let Some(mut part) = parts.next_field().await.map_err(unreadable)? else { return Ok((params, upload)) };
        unparsed.store(0, Ordering::Relaxed);
        let name = part.name().unwrap_or_default().to_owned();
        form_bytes += FIELD_OVERHEAD_BYTES + name.len();
        if name == "file" {
            let mut hash = Sha256::new();
            upload.bytes.clear();
            upload.bytes.reserve_exact(if upload.is_discarded { 0 } else { length });
            loop {
                let Some(chunk) = part.chunk().await.map_err(unreadable)? else { break };
                unparsed.store(0, Ordering::Relaxed);
                if upload.is_discarded {
                    // Release the bytes read so far from the node's budget for request bodies, by moving them to a
                    // guard that is dropped at once. They would otherwise crowd out the files that have a permit.
                    drop(meter.map(BodyMemoryMeter::keep_newest_message_counted));
                } else {
                    hash.update(&chunk);
                    upload.bytes.extend_from_slice(&chunk);
                }
            }
            upload.sha256 = hash.finalize().into();
        } else {
            let value = part.text().await.map_err(unreadable)?;
            form_bytes += value.len();
            params.push((name, value));
        }
        if form_bytes > FORM_BYTES_MAX {
            return Err(form_too_large_error());
        }
    }
}

/// Returns the chunks of a body, and yields before each, because the parser buffers all chunks that are ready. Fails
/// when `unparsed`, the bytes since the parser last made progress, exceeds its limit.
fn paced_chunks(body: Body, unparsed: Arc<AtomicUsize>) -> impl Stream<Item = Result<Bytes, axum::Error>> {
    let pause = |chunk| async {
        tokio::task::yield_now().await;
        chunk
    };
    // The parser reports an incomplete form if its first boundary and the end of the body arrive in one poll.
    let end = futures::stream::once(tokio::task::yield_now()).filter_map(|()| std::future::ready(None));
    body.into_data_stream().then(pause).chain(end).map(move |chunk: Result<Bytes, axum::Error>| {
        let before = unparsed.fetch_add(chunk.as_ref().map_or(0, Bytes::len), Ordering::Relaxed);
        if before > UNPARSED_BYTES_MAX { Err(axum::Error::new("no field starts")) } else { chunk }
    })
}

pub fn form_too_large_error() -> Error {
    Error::invalid("form", format!("expected at most {} KiB", FORM_BYTES_MAX >> 10))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn upload(
        fields: &[(&str, &str)],
        permits: &Arc<Semaphore>,
    ) -> Result<(Vec<(String, String)>, Upload), Error> {
        let (kind, body) = workbooks::form(fields, b"id,due");
        receive(body.into(), multer::parse_boundary(kind).expect("a boundary"), permits, None, Language::English).await
    }

    #[tokio::test]
    async fn a_file_is_discarded_while_an_unsent_response_has_the_place() {
        let permits = Arc::new(Semaphore::new(1));
        let (_, first) = upload(&[], &permits).await.expect("received");
        assert_eq!((&first.bytes[..], &first.sha256[..]), (&b"id,due"[..], &Sha256::digest(b"id,due")[..]));
        let response = Arc::new(first).keep_permit_until_sent("a page".to_owned());

        let (fields, second) = upload(&[("campaign", "spring")], &permits).await.expect("received");
        assert_eq!((second.is_discarded, second.bytes.capacity()), (true, 0));
        assert_eq!(fields, [("campaign".to_owned(), "spring".to_owned())]);

        drop(response);
        assert!(!upload(&[], &permits).await.expect("received").1.is_discarded);
    }

    #[tokio::test]
    async fn only_a_file_may_be_long() {
        let (kind, form) = workbooks::form(&[], &vec![b'x'; 3 << 20]);
        let (boundary, permits) = (multer::parse_boundary(kind).expect("a boundary"), Arc::new(Semaphore::new(1)));
        let in_chunks = |bytes: &[u8]| {
            let chunks = bytes.chunks(64 << 10).map(|chunk| Ok::<_, axum::Error>(chunk.to_vec()));
            Body::from_stream(futures::stream::iter(Vec::from_iter(chunks)))
        };
        let (_, file) =
            receive(in_chunks(&form), boundary.clone(), &permits, None, Language::English).await.expect("received");
        assert_eq!(file.bytes.len(), 3 << 20);
        let with_preamble = [&vec![b'x'; 3 << 20][..], b"\r\n", &form].concat();
        assert!(receive(in_chunks(&with_preamble), boundary, &permits, None, Language::English).await.is_err());
    }

    #[tokio::test]
    async fn the_fields_are_limited_together() {
        let (permits, long) = (Arc::new(Semaphore::new(1)), "x".repeat(40_000));
        assert!(upload(&[("a", &long)], &permits).await.is_ok());
        assert!(upload(&[("a", &long), ("b", &long)], &permits).await.is_err());
        assert!(upload(&[("a", ""); 2_000], &permits).await.is_err());
    }
}
