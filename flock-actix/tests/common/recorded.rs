//! Handshake frames that a nest of version 0.1.8 has sent, each with its length prefix.

/// The hello of the nest `old` of the flock `canaries`.
pub(crate) const HELLO: &[u8] = b"\
    \x8d\x00\x00\x00\x01\x01\x8d\xa5magic\xa5flock\xa5flock\xa8canaries\xa3\
    min\x01\xa3max\x01\xa4nest\xa3old\xa2id\xcfh\xb9\xd6\x1drZ\x848\xa7ad\
    dress\xaf127.0.0.1:27400\xa5clock\xcffE{\x18\xc6t\x10\x00\xa4link\xa7\
    Control\xa5nonce\x01\xa5seats\x01\xa4seat\xc0\xa6traces\xc3";

/// Its answer to a hello of wire version 2.
pub(crate) const REFUSAL: &[u8] = b"\
    [\x00\x00\x00\x01\x03\x85\xa4code\x02\xa3why\xd9/this nest speaks ver\
    sion 1 of the wire protocol\xa5above\x00\xa9soon_free\xc2\xa9silent_m\
    s\xc0";
