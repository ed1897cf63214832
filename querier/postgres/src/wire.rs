//! Splits a client's bytes into messages for `pgwire` to decode, and buffers encoded responses.

use bytes::{BufMut, BytesMut};
use pgwire::{
    api::{portal::Format, results::FieldFormat},
    error::PgWireError,
    messages::{
        DecodeContext, Message, PgWireFrontendMessage as Frontend, SslNegotiationMetaMessage as Encryption,
        response::CommandComplete,
    },
};
use sextant_security::TOKEN_BYTES_MAX;

use super::error::PgError;

/// Bytes of a message before authentication, as in PostgreSQL.
const STARTUP_MAX: usize = 10_000;
/// Bytes of any other message.
const MESSAGE_MAX: usize = 64 << 20;

fn violation(message: impl Into<String>) -> PgError {
    PgError::fatal("08P01", message)
}

/// Removes one message whose length field is at `offset`. Returns `None` until it is complete.
fn frame(buffer: &mut BytesMut, offset: usize, max: usize) -> Result<Option<BytesMut>, PgError> {
    let Some(length) = buffer.get(offset..).and_then(<[u8]>::first_chunk) else { return Ok(None) };
    let length = u32::from_be_bytes(*length) as usize;
    if !(4..=max).contains(&length) {
        return Err(violation(format!("invalid message length {length}; the limit is {max} bytes")));
    }
    Ok((buffer.len() >= offset + length).then(|| buffer.split_to(offset + length)))
}

fn context(encryption: bool, startup: bool) -> DecodeContext {
    let mut context = DecodeContext::default();
    (context.awaiting_frontend_ssl, context.awaiting_frontend_startup) = (encryption, startup);
    context
}

/// Decodes a request for encryption, a cancel request or a startup message.
pub fn startup(buffer: &mut BytesMut) -> Result<Option<Frontend>, PgError> {
    let Some(mut frame) = frame(buffer, 0, STARTUP_MAX)? else { return Ok(None) };
    let Some(&[a, b, c, d]) = frame.get(4..8) else { return Err(violation("invalid startup message")) };
    let message = match Frontend::decode(&mut frame, &context(true, true))? {
        Some(Frontend::SslNegotiation(Encryption::None)) => {
            Frontend::decode(&mut frame, &context(false, true))
        }
        other => Ok(other),
    };
    match (message, u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d])) {
        (Ok(Some(message)), ..) if frame.is_empty() => Ok(Some(message)),
        (_, 3 | 1234, _) => Err(violation("invalid startup message")),
        (_, major, minor) => {
            Err(violation(format!("unsupported frontend protocol {major}.{minor}: server supports 3.0")))
        }
    }
}

/// Decodes the response to a password request.
pub fn password(buffer: &mut BytesMut) -> Result<Option<String>, PgError> {
    if let Some(kind) = buffer.first().filter(|kind| **kind != b'p') {
        return Err(violation(format!("expected password response, got message type {kind}")));
    }
    // `pgwire` decodes only 10,000 bytes, which a JWT may exceed.
    let Some(frame) = frame(buffer, 1, TOKEN_BYTES_MAX)? else { return Ok(None) };
    let text = frame.get(5..).and_then(|body| std::ffi::CStr::from_bytes_with_nul(body).ok()?.to_str().ok());
    Ok(Some(text.ok_or_else(|| violation("the password is not one string in UTF-8"))?.to_owned()))
}

/// Decodes a message of a session.
pub fn message(buffer: &mut BytesMut) -> Result<Option<Frontend>, PgError> {
    let Some(frame) = frame(buffer, 1, MESSAGE_MAX)? else { return Ok(None) };
    let Some(message) = Frontend::decode(&mut frame.clone(), &context(false, false))? else {
        return Ok(None);
    };
    check_exact(&frame, |encoded| message.encode(encoded))?;
    Ok(Some(message))
}

/// `pgwire` replaces invalid UTF-8 and reads an unterminated string as empty. Such a message encodes to different bytes.
fn check_exact(
    frame: &[u8],
    encode: impl FnOnce(&mut BytesMut) -> Result<(), PgWireError>,
) -> Result<(), PgError> {
    let mut encoded = BytesMut::with_capacity(frame.len());
    encode(&mut encoded)?;
    if encoded == frame {
        return Ok(());
    }
    Err(violation("invalid message format: invalid UTF-8, an unterminated string or trailing bytes"))
}

/// Reads the format codes for `count` values.
pub fn formats(codes: Vec<i16>, count: usize) -> Result<Format, PgError> {
    if let Some(code) = codes.iter().find(|code| FieldFormat::from(**code).value() != **code) {
        return Err(PgError::new("22023", format!("unsupported format code: {code}")));
    }
    match codes[..] {
        [] => Ok(Format::UnifiedText),
        [code] => Ok(code.into()),
        _ if codes.len() == count => Ok(Format::Individual(codes)),
        _ => {
            Err(PgError::new("08P01", format!("bind message has {} formats for {count} values", codes.len())))
        }
    }
}

/// Removes NUL characters, which would end a protocol string early.
pub fn c_string(text: &str) -> String {
    text.replace('\0', "")
}

/// Responses that wait to be written to the socket.
#[derive(Default)]
pub struct Responses {
    pub bytes: BytesMut,
}

impl Responses {
    /// Appends a message. [`Message::encode`] is not used because it refuses to describe more than 7,498 parameters.
    pub fn push<M: Message>(&mut self, message: M) {
        self.bytes.extend(M::message_type());
        self.bytes.put_u32(message.message_length() as u32);
        message.encode_body(&mut self.bytes).expect("only a cancel key of invalid length fails to encode");
    }

    /// Appends the tag of a finished command.
    pub fn complete(&mut self, tag: impl Into<String>) {
        self.push(CommandComplete::new(tag.into()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn framed(kind: &[u8], body: &[u8]) -> BytesMut {
        BytesMut::from(&[kind, &(body.len() as u32 + 4).to_be_bytes(), body].concat()[..])
    }

    #[test]
    fn only_complete_and_exact_messages_are_decoded() {
        for (kind, body) in [
            (b"P", &b"s\0select $1\0\0\x01\0\0\0\x17"[..]),
            (b"B", b"\0s\0\0\x01\0\x01\0\x02\0\0\0\x01x\xff\xff\xff\xff\0\0"),
            (b"E", b"\0\xff\xff\xff\xff"),
            (b"D", b"Ss\0"),
            (b"Q", b"select 1\0"),
        ] {
            let whole = framed(kind, body);
            assert!(message(&mut whole.clone()).unwrap().is_some());
            assert!((0..whole.len()).all(|n| message(&mut whole[..n].into()).unwrap().is_none()));
            assert!((0..body.len()).all(|n| message(&mut framed(kind, &body[..n])).is_err()));
            assert!(message(&mut framed(kind, &[body, b"x"].concat())).is_err());
        }
        assert!(message(&mut framed(b"Q", b"\xf0\x90\x80\0")).is_err());
        assert!(message(&mut b"Q\xff\xff\xff\xff"[..].into()).is_err());
    }

    #[test]
    fn passwords() {
        assert_eq!(password(&mut framed(b"p", b"secret\0")).unwrap().unwrap(), "secret");
        assert_eq!(password(&mut framed(b"p", b"\0")).unwrap().unwrap(), "");
        for body in [&b""[..], b"no end", b"a\0b\0", b"\xff\0", &[b'x'; TOKEN_BYTES_MAX]] {
            assert!(password(&mut framed(b"p", body)).is_err(), "{body:?}");
        }
        assert!(password(&mut framed(b"Q", b"select 1\0")).is_err());
    }

    #[test]
    fn startup_messages() {
        let decode = |body: &[u8]| startup(&mut framed(b"", body));
        assert!(matches!(decode(b"\x04\xd2\x16\x2f"), Ok(Some(Frontend::SslNegotiation(_)))));
        assert!(matches!(decode(b"\x04\xd2\x16\x2e12345678"), Ok(Some(Frontend::CancelRequest(_)))));
        assert!(matches!(
            decode(b"\0\x03\0\0user\0me\0\0"),
            Ok(Some(Frontend::Startup(message))) if message.parameters["user"] == "me"
        ));
        for body in [&b""[..], b"\0\x02\0\0", b"\0\x03\0\0", b"\x04\xd2\x16\x2fx", b"\x04\xd2\x16\x2e1234"] {
            assert!(decode(body).is_err(), "{body:?}");
        }
    }

    #[test]
    fn format_codes_must_match_the_values() {
        assert!(formats(vec![0, 1], 2).unwrap().is_binary(1));
        assert!(formats(vec![0, 1], 3).is_err() && formats(vec![2], 1).is_err());
    }
}
