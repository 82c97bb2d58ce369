//! Requests and responses whose types are erased, and their codec.
//!
//! With these, the retry loop and tonic's client are compiled once, instead of once for each unary method in each crate
//! that calls it.

use std::any::Any;

use bytes::{Buf, BufMut, Bytes};
use prost::{DecodeError, Message};
use proto::calls;
use tonic::Status;
use tonic::codec::{self, DecodeBuf, EncodeBuf};

pub(crate) type Response = Box<dyn Any + Send + Sync>;

/// Any request that implements [`calls::Request`].
pub(crate) struct Request(Box<dyn AnyRequest>);

trait AnyRequest: Send + Sync {
    fn request_id_mut(&mut self) -> Option<&mut String>;
    fn to_bytes(&self) -> Vec<u8>;
    fn clone_boxed(&self) -> Request;
}

impl<R: calls::Request> AnyRequest for R {
    fn request_id_mut(&mut self) -> Option<&mut String> {
        self.request_id()
    }

    fn to_bytes(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    fn clone_boxed(&self) -> Request {
        Request::new(self.clone())
    }
}

impl Request {
    pub fn new(request: impl calls::Request) -> Self {
        Request(Box::new(request))
    }

    /// Returns the `request_id` field, if the request uses it as its idempotency key.
    pub fn request_id(&mut self) -> Option<&mut String> {
        self.0.request_id_mut()
    }
}

impl Clone for Request {
    fn clone(&self) -> Self {
        self.0.clone_boxed()
    }
}

/// A codec for erased messages, with the same bytes and errors as [`proto::Codec`]. It holds the response's decoder.
#[derive(Clone, Copy)]
pub(crate) struct Codec(fn(Bytes) -> Result<Response, DecodeError>);

impl Codec {
    /// Returns a codec whose responses contain an `R::Response`.
    pub fn for_request<R: calls::Request>() -> Self {
        Codec(|bytes| Ok(Box::new(R::Response::decode(bytes)?)))
    }
}

impl codec::Codec for Codec {
    type Encode = Request;
    type Decode = Response;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl codec::Encoder for Codec {
    type Item = Request;
    type Error = Status;

    fn encode(&mut self, request: Request, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&request.0.to_bytes());
        Ok(())
    }
}

impl codec::Decoder for Codec {
    type Item = Response;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Response>, Status> {
        let bytes = buffer.copy_to_bytes(buffer.remaining());
        (self.0)(bytes).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}
