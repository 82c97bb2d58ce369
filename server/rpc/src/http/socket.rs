//! Sends a stream of messages over a WebSocket, and closes it with the codes of RFC 6455, section 7.4.

use std::time::Duration;

use axum::extract::ws::{CloseFrame, Message, WebSocket, close_code};
use axum::http::StatusCode;
use futures::StreamExt;
use futures::stream::BoxStream;
use node::error::Error;
use tokio::time::{Instant, MissedTickBehavior, timeout};
use tokio_tungstenite::tungstenite::error::{Error as SocketError, ProtocolError};

use super::Problem;

/// The time that a client has to read the close frame and to reply.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of pings in a row that a client may leave unanswered.
const UNANSWERED_PINGS_MAX: u32 = 2;

/// Returns the close frame for a stream that ends with this error.
pub fn close_frame_for(error: &Error) -> Message {
    let problem = Problem::from(error.clone());
    let code = match problem.status() {
        _ if matches!(error, Error::ShuttingDown) => close_code::AWAY,
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => close_code::AGAIN,
        status if status.is_client_error() => close_code::POLICY,
        _ => close_code::ERROR,
    };
    close_frame(code, problem.reason())
}

/// Sends the messages until one is a close frame, the stream ends, or the client is gone.
pub async fn serve(mut socket: WebSocket, mut messages: BoxStream<'static, Message>, heartbeat: Duration) {
    let mut pings = tokio::time::interval_at(Instant::now() + heartbeat, heartbeat);
    pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut unanswered_pings = 0;
    let mut is_readable = true;
    loop {
        let message = tokio::select! {
            next = messages.next() => next.unwrap_or_else(|| close_frame(close_code::NORMAL, "")),
            received = socket.recv() => match received {
                Some(Ok(Message::Close(_))) => break,
                Some(Ok(_)) => {
                    unanswered_pings = 0;
                    continue;
                }
                Some(Err(error)) => {
                    let Some(frame) = close_frame_for_read_error(error) else { return };
                    is_readable = false;
                    frame
                }
                None => return,
            },
            _ = pings.tick() => {
                if unanswered_pings == UNANSWERED_PINGS_MAX {
                    return;
                }
                unanswered_pings += 1;
                Message::Ping(bytes::Bytes::new())
            }
        };
        let is_last = matches!(message, Message::Close(_));
        let Ok(Ok(())) = timeout(heartbeat, socket.send(message)).await else { return };
        if is_last {
            break;
        }
    }
    if is_readable {
        // Reading completes the closing handshake, whichever side began it.
        let _ = timeout(CLOSE_TIMEOUT, async { while let Some(Ok(_)) = socket.recv().await {} }).await;
    } else {
        // Dropping a connection with unread input resets it, which can discard the close frame at the client.
        tokio::time::sleep(CLOSE_TIMEOUT).await;
    }
}

/// Returns the close frame for a failed read, or `None` if the connection is lost.
fn close_frame_for_read_error(error: axum::Error) -> Option<Message> {
    match *error.into_inner().downcast::<SocketError>().ok()? {
        SocketError::Capacity(_) => Some(close_frame(close_code::SIZE, "the message is too large")),
        SocketError::Utf8(_) => Some(close_frame(close_code::INVALID, "the text is not UTF-8")),
        SocketError::Protocol(ProtocolError::ResetWithoutClosingHandshake) => None,
        SocketError::Protocol(_) => Some(close_frame(close_code::PROTOCOL, "the frame is invalid")),
        _ => None,
    }
}

fn close_frame(code: u16, reason: &'static str) -> Message {
    Message::Close(Some(CloseFrame { code, reason: reason.into() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_error_has_its_close_code() {
        for (error, expected) in [
            (Error::ShuttingDown, close_frame(1001, "SHUTTING_DOWN")),
            (Error::Unauthenticated { why: "revoked" }, close_frame(1008, "UNAUTHENTICATED")),
            (Error::Internal("a bug".into()), close_frame(1011, "INTERNAL")),
            (Error::OutcomeUnknown { reason: "no leader".into() }, close_frame(1013, "OUTCOME_UNKNOWN")),
            (Error::Overloaded { what: "a queue", retry_after: CLOSE_TIMEOUT }, close_frame(1013, "OVERLOADED")),
        ] {
            assert_eq!(close_frame_for(&error), expected);
        }
    }
}
