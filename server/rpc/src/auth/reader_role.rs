//! Hides the errors of jobs from the role `reader`, which gets no personal data. An error may quote a name or an
//! address, and so may the text under which similar errors are grouped.

use bytes::Bytes;
use node::error::Error;
use proto::calls::Request;
use proto::v1::{
    GetTopicActivityRequest, GetTopicActivityResponse, GetVerdictRequest, GetVerdictResponse, ListBacklogRequest,
    ListBacklogResponse, SummarizeDeadLettersRequest, SummarizeDeadLettersResponse,
};

use super::staff::{edit_response, placeholder_unless_empty};
use crate::calls::decode_request;

/// Rejects a search by error text, because the number of matches would let the caller guess the hidden text.
pub(crate) fn check_request(method: &str, request: &Bytes) -> Result<(), Error> {
    if method == SummarizeDeadLettersRequest::METHOD {
        let request: SummarizeDeadLettersRequest = decode_request(request.clone())?;
        if !request.error_contains.is_empty() || !request.error_group.is_empty() {
            return Err(Error::ResourceDenied {
                why: "the role reader cannot select dead letters by their error".into(),
            });
        }
    }
    Ok(())
}

/// Hides the error texts of jobs in a response.
pub(crate) fn restrict_response(method: &str, response: Bytes) -> Result<Bytes, Error> {
    let hide = |error: &mut String| *error = placeholder_unless_empty(error);
    match method {
        ListBacklogRequest::METHOD => edit_response(response, |message: &mut ListBacklogResponse| {
            message.topics.iter_mut().for_each(|topic| hide(&mut topic.last_error))
        }),
        GetTopicActivityRequest::METHOD => edit_response(response, |message: &mut GetTopicActivityResponse| {
            message.errors.iter_mut().for_each(|group| hide(&mut group.error))
        }),
        SummarizeDeadLettersRequest::METHOD => edit_response(response, |message: &mut SummarizeDeadLettersResponse| {
            message.groups.iter_mut().for_each(|group| hide(&mut group.error))
        }),
        GetVerdictRequest::METHOD => edit_response(response, |message: &mut GetVerdictResponse| {
            // `doubts` are findings about what may go wrong. The text of any finding may end with a copy of its error.
            for finding in message.problems.iter_mut().chain(&mut message.doubts) {
                if let Some(start) = finding.text.strip_suffix(finding.error.as_str()) {
                    finding.text = format!("{start}{}", placeholder_unless_empty(&finding.error));
                }
                hide(&mut finding.error);
            }
        }),
        _ => Ok(response),
    }
}
