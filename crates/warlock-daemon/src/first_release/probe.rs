//! Finds nodes of the first release that still run.
//!
//! Their peer handshake differs from the current one. The probe greets as a member of a cluster
//! without a name, and an old node refuses with a message that names its own cluster.

use std::io;
use std::time::Duration;

use bytes::BufMut;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

const MAGIC: &[u8; 8] = b"WLCKPEER";
/// The protocol versions, followed by fields that may all be zero or empty.
const HELLO_LENGTH: u16 = 2 + 2 + 2 + 2 + 16 + 2 + 8 + 8 + 2 + 2;
const TIMEOUT: Duration = Duration::from_secs(2);

/// The first of these peer addresses at which a node of the first release serves `cluster`.
pub(crate) async fn find_running<'a>(
    addresses: impl IntoIterator<Item = &'a str>,
    cluster: &str,
) -> Option<&'a str> {
    let refusal = format!("wrong cluster: you belong to \"\", this is {cluster:?}");
    for address in addresses {
        if let Ok(Ok(reply)) = timeout(TIMEOUT, greet(address)).await
            && String::from_utf8_lossy(&reply).contains(&refusal)
        {
            return Some(address);
        }
    }
    None
}

async fn greet(address: &str) -> io::Result<Vec<u8>> {
    let mut body = vec![1, 0, 2, 0];
    body.resize(HELLO_LENGTH.into(), 0);
    let mut hello = MAGIC.to_vec();
    hello.put_u16_le(HELLO_LENGTH);
    hello.put_slice(&body);
    hello.put_u32_le(crc32c::crc32c(&body));
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(&hello).await?;
    stream.read_exact(&mut [0; MAGIC.len()]).await?;
    let mut reply = vec![0; stream.read_u16_le().await?.into()];
    stream.read_exact(&mut reply).await?;
    Ok(reply)
}
