//! The handshake: the first frame in each direction.
//!
//! Reads stop at the frame's last byte, so that the socket can move to another runtime without a
//! buffer. The caller enforces the timeouts.

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::frame::{
    FrameError, FrameHeader, FrameRole, HEADER_BYTES, TRAILER_BYTES, body_checksum,
};
use super::hello::{
    HELLO_BYTES_MAX, HELLO_VERSION, Hello, Welcome, decode, encode, reason_bytes, reason_text,
};
use super::link::LinkShared;
use super::transport::Socket;
use super::{NetworkShared, transport};
use crate::tls;

/// The first four bytes of the HTTP methods and of the HTTP/2 preface.
const HTTP_PREFIXES: [&[u8]; 8] =
    [b"GET ", b"PUT ", b"POST", b"HEAD", b"DELE", b"PATC", b"OPTI", b"PRI "];
/// The most bytes of a misdirected HTTP request that are drained after the response.
const UNREAD_MAX: usize = 64 << 10;
/// The refusal of a correct hello without TLS. It proves to `recover` that the member is running.
/// Part of the peer format.
pub(crate) const MEMBER_NEEDS_TLS: &str =
    "a member connected without TLS: set its `peer.tls_cert`, or use `peer.plain = \"allow\"`";

/// A failed dial. No call was sent.
pub(super) enum DialError {
    /// The peer refused, or is not the expected peer.
    Refused(String),
    /// The connection failed, or the other side speaks another protocol.
    Failed(String),
}

impl From<FrameError> for DialError {
    fn from(error: FrameError) -> DialError {
        // In TLS 1.3 the client learns at its first read that its certificate was rejected.
        if let FrameError::Io(error) = &error
            && let Some(cause) = tls::rejection(error)
        {
            return DialError::Refused(format!("TLS failed: {cause}"));
        }
        DialError::Failed(error.to_string())
    }
}

/// Connects to a peer, sends the hello and checks the welcome.
pub(super) async fn dial(link: &LinkShared) -> Result<Socket, DialError> {
    let network = &link.network;
    let addr = link.addr();
    let mut socket =
        transport::dial(&network.transport, link.to.node, &addr).await.map_err(|error| {
            match tls::rejection(&error) {
                Some(cause) => DialError::Refused(format!("TLS failed: {cause}")),
                None => DialError::Failed(format!("{addr}: {error}")),
            }
        })?;
    let hello = Hello {
        version: HELLO_VERSION,
        cluster_id: network.local.cluster_id,
        from: network.local.id,
        to: link.to.node,
        shard: link.shard,
        lane: link.lane,
    };
    write_frame(&mut socket, FrameRole::Hello, encode(&hello)).await?;
    let (role, body) = read_frame(&mut socket).await?;
    match role {
        FrameRole::Welcome => {
            let welcome = decode::<Welcome>("welcome", &body).map_err(DialError::Failed)?;
            welcome.check(&network.local, link.to.id()).map_err(DialError::Refused)?;
            Ok(socket)
        }
        FrameRole::Refused => Err(DialError::Refused(reason_text(&body))),
        FrameRole::Hello
        | FrameRole::Call
        | FrameRole::Answer
        | FrameRole::Refusal
        | FrameRole::Lost
        | FrameRole::Part => Err(FrameError::UnexpectedRole(role).into()),
    }
}

/// Reads and checks the hello of an accepted connection.
///
/// The outer error means that no hello frame arrived. The inner error is the reason for a refusal,
/// to be sent to the peer.
pub(super) async fn receive(
    socket: &mut Socket,
    network: &NetworkShared,
) -> Result<Result<Hello, String>, FrameError> {
    let (role, body) = read_frame(socket).await?;
    if role != FrameRole::Hello {
        return Err(FrameError::UnexpectedRole(role));
    }
    let checked = decode::<Hello>("hello", &body)
        .and_then(|hello| hello.check(&network.local).map(|()| hello));
    if socket.lacks_required_tls() {
        // The usual reasons would reveal the cluster's id to an unauthenticated caller.
        let reason = if checked.is_ok() { MEMBER_NEEDS_TLS } else { "the peer port requires TLS" };
        return Ok(Err(reason.to_owned()));
    }
    Ok(checked)
}

/// Sends a refusal and closes the connection.
pub(super) async fn refuse(socket: &mut Socket, reason: &str) -> Result<(), FrameError> {
    write_frame(socket, FrameRole::Refused, reason_bytes(reason)).await?;
    Ok(socket.shutdown().await?)
}

/// Answers a misdirected HTTP request with 421 and closes the connection.
pub(super) async fn redirect_http(socket: &mut Socket) -> Result<(), FrameError> {
    const BODY: &str = concat!(
        r#"{"status":421,"title":"Misdirected Request","detail":"this is the port where the "#,
        r#"nodes speak to each other (`peer.listen`); the API is at the node's `http.listen`"}"#,
        "\n"
    );
    let head = "HTTP/1.1 421 Misdirected Request\r\nConnection: close\r\nContent-Type: \
                application/problem+json\r\nContent-Length:";
    socket.write_all(format!("{head} {}\r\n\r\n{BODY}", BODY.len()).as_bytes()).await?;
    socket.flush().await?;
    socket.shutdown().await?;
    // Closing with unread bytes resets the connection, which could discard the response.
    let mut unread = [0; 4_096];
    for _ in 0..UNREAD_MAX / unread.len() {
        if socket.read(&mut unread).await? == 0 {
            break;
        }
    }
    Ok(())
}

/// Returns the body of this node's welcome.
pub(super) fn welcome(network: &NetworkShared) -> Bytes {
    let local = network.local;
    encode(&Welcome { version: HELLO_VERSION, cluster_id: local.cluster_id, from: local.id }).into()
}

async fn write_frame(
    socket: &mut Socket,
    role: FrameRole,
    body: Vec<u8>,
) -> Result<(), FrameError> {
    let length = u32::try_from(body.len()).expect("a handshake is far below 4 GiB");
    let header = FrameHeader { role, kind: 0, correlation: 0, length }.encode();
    let checksum = body_checksum(&header, &body);
    let bytes = [&header[..], &body[..], &checksum.to_le_bytes()].concat();
    socket.write_all(&bytes).await?;
    Ok(socket.flush().await?)
}

async fn read_frame(socket: &mut Socket) -> Result<(FrameRole, Vec<u8>), FrameError> {
    let mut bytes = [0; HEADER_BYTES];
    // Check the magic first: a client of another protocol may never send a full header.
    socket.read_exact(&mut bytes[..4]).await?;
    if bytes[..4] != super::frame::MAGIC {
        let is_http = HTTP_PREFIXES.contains(&&bytes[..4]);
        return Err(if is_http { FrameError::Http } else { FrameError::Magic });
    }
    socket.read_exact(&mut bytes[4..]).await?;
    let header = FrameHeader::decode(&bytes, HELLO_BYTES_MAX)?;
    let mut body = vec![0; header.length as usize];
    socket.read_exact(&mut body).await?;
    let mut checksum = [0; TRAILER_BYTES];
    socket.read_exact(&mut checksum).await?;
    if u32::from_le_bytes(checksum) != body_checksum(&bytes, &body) {
        return Err(FrameError::Checksum);
    }
    Ok((header.role, body))
}
