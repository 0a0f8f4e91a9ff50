//! Calls from this nest whose message is already encoded.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;

use flock_proto::{CallHead, hash64};

use crate::base::error::CallError;
use crate::base::spans::Parent;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::pending_calls::DecodeAnswer;

impl DataPlane {
    /// Sends the call at once, and returns a future for its answer.
    pub(crate) fn call_encoded<R: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        name: &str,
        info: CallInfo,
        body: &[u8],
        within: Duration,
    ) -> impl Future<Output = Result<R, CallError>> + Send + use<R> {
        self.call_decoding(name, info, body, within, Self::decode_own)
    }

    /// Like [`Self::call_encoded`], with another way to decode the answer.
    pub(crate) fn call_decoding<R: Send + 'static>(
        self: &Arc<Self>,
        name: &str,
        info: CallInfo,
        body: &[u8],
        within: Duration,
        decode: DecodeAnswer<R>,
    ) -> impl Future<Output = Result<R, CallError>> + Send + use<R> {
        self.call_traced(name, info, body, within, decode, None)
    }

    /// Like [`Self::call_decoding`], with a parent for the handler's span.
    pub(crate) fn call_traced<R: Send + 'static>(
        self: &Arc<Self>,
        name: &str,
        mut info: CallInfo,
        body: &[u8],
        within: Duration,
        decode: DecodeAnswer<R>,
        parent: Option<Parent>,
    ) -> impl Future<Output = Result<R, CallError>> + Send + use<R> {
        let answer = self.pending.add(&mut info, decode, within, None, None);
        if answer.is_some() {
            let envelope = self.own_envelope(name, &info, body, within);
            self.dispatch_or_fail(name, parent.into_iter().fold(envelope, Envelope::traced));
        }
        async move {
            let answer = answer.ok_or(CallError::Overloaded)?;
            poll_fn(|cx| answer.poll(cx)).await
        }
    }

    /// Makes a cast, or the message of a pending call.
    pub(crate) fn own_envelope(
        self: &Arc<Self>,
        name: &str,
        info: &CallInfo,
        body: &[u8],
        within: Duration,
    ) -> Envelope {
        let number = self.numbers.next(hash64(name));
        let head = CallHead { number, ..self.head(info, name, self.me(), within) };
        self.envelope(None, &head, body)
    }
}
