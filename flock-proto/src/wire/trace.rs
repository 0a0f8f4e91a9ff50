//! The frame that carries the W3C trace context of a call. It directly precedes the call's frame.
//!
//! ```text
//!  0 u8  wire version    18 8 bytes  id of the caller's span
//!  1 u8  kind, 107       26 u8       trace flags
//!  2 16 bytes  trace id  27          `tracestate` in UTF-8
//! ```

use crate::wire::WIRE_VERSION;

const KIND: u8 = 107;

/// The maximum length of `tracestate`. A longer one is dropped.
const MAX_STATE: usize = 512;

/// Identifies the caller's span in a distributed trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceContext {
    /// The id of the trace.
    pub trace: [u8; 16],
    /// The id of the caller's span.
    pub span: [u8; 8],
    /// The trace flags. The lowest bit says whether the trace is sampled.
    pub flags: u8,
    /// The value of the header `tracestate`.
    pub state: String,
}

impl TraceContext {
    /// Whether the frame's kind byte marks it as a trace context.
    #[inline]
    pub const fn is_frame(frame: &[u8]) -> bool {
        matches!(frame, [_, KIND, ..])
    }

    /// Encodes the frame. The result doesn't include the length prefix.
    pub fn encode(&self) -> Vec<u8> {
        let state = if self.state.len() <= MAX_STATE { self.state.as_bytes() } else { &[] };
        [&[WIRE_VERSION, KIND][..], &self.trace, &self.span, &[self.flags], state].concat()
    }

    /// Decodes a frame whose length prefix is already stripped. Returns `None` if the frame isn't a
    /// valid trace context.
    pub fn decode(frame: &[u8]) -> Option<Self> {
        let (&trace, rest) = frame.strip_prefix(&[WIRE_VERSION, KIND])?.split_first_chunk()?;
        let (&span, rest) = rest.split_first_chunk()?;
        let (&flags, state) = rest.split_first().filter(|(_, state)| state.len() <= MAX_STATE)?;
        Some(Self { trace, span, flags, state: str::from_utf8(state).ok()?.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_contexts_of_limited_length_are_decoded() {
        let context = TraceContext { trace: [7; 16], span: [9; 8], flags: 1, state: "a=b".into() };
        let frame = context.encode();
        assert_eq!(frame, [&[2, 107][..], &[7; 16], &[9; 8], b"\x01a=b"].concat());
        assert_eq!(TraceContext::decode(&frame), Some(context));
        assert!((0..27).all(|length| TraceContext::decode(&frame[..length]).is_none()));
        assert_eq!(TraceContext::decode(&[frame, vec![b'b'; MAX_STATE]].concat()), None);
    }
}
