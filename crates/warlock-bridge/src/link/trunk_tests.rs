//! Shared links against a node that the test plays (G7).

use std::sync::Arc;

use tokio::net::UnixStream;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::JoinHandle;
use warlock_errors::HttpError;

use super::tests::{Door, End};
use super::*;
use crate::budget::Budget;
use crate::problem::Problem;

struct Stage {
    links: Arc<Links>,
    arrivals: UnboundedReceiver<std::os::unix::net::UnixStream>,
}

impl Stage {
    /// Half of the links are for trunks of one user.
    fn with_links(most: usize) -> Self {
        let (tx, arrivals) = unbounded_channel();
        let links = Links::new(Arc::new(Door(tx)), most, Budget::new(1 << 20), Sharing::ByUser);
        Self { links: Arc::new(links), arrivals }
    }

    /// Reads from `10.0.0.host`, with a token that is the name of its user.
    fn read(&self, host: u8, name: &str) -> JoinHandle<Result<Reply, Problem>> {
        let address = ([10, 0, 0, host], 1).into();
        let peer = Peer { address, is_local: false, is_tls: false, certificate: None, app: None };
        let user = Some(User { name: name.to_owned(), stamp: String::new() });
        let login = Login { bearer: Some(name.to_owned().into()), user, ..Login::default() };
        let pool = self.links.pool(Identity::new(&peer, Arc::new(login)), &peer);
        tokio::spawn(async move {
            pool.send(Access::Read, &[Command::new("READ")]).await?.remove(0).into_result()
        })
    }

    async fn accept(&mut self) -> End {
        let stream = self.arrivals.recv().await.unwrap();
        stream.set_nonblocking(true).unwrap();
        End(UnixStream::from_std(stream).unwrap())
    }
}

#[tokio::test]
async fn a_link_names_each_new_caller_and_outlasts_a_token_that_has_ended() {
    let mut stage = Stage::with_links(400);
    let [first, again, other] = [1, 1, 2].map(|host| stage.read(host, "app"));
    let mut end = stage.accept().await;
    end.expect("LINK.AS 10.0.0.1:1 PLAIN FRESH app; READ; READ").await;
    end.expect("LINK.AS 10.0.0.2:1 PLAIN FRESH app; READ").await;
    end.say(":1\r\n-WRONGPASS the token or ticket has ended\r\n:3\r\n").await;
    assert_eq!(first.await.unwrap().unwrap(), Reply::Integer(1));
    assert!(again.await.unwrap().unwrap_err().is(HttpError::InvalidToken));
    assert_eq!(other.await.unwrap().unwrap(), Reply::Integer(3));
}

#[tokio::test]
async fn users_have_their_own_links_until_half_are_taken_and_then_share_one() {
    let mut stage = Stage::with_links(4);
    let calls = ["a", "b", "c", "d", "e"].map(|name| stage.read(1, name));
    for names in [&["a"][..], &["b"], &["c", "d", "e"]] {
        let mut end = stage.accept().await;
        for name in names {
            end.expect(&format!("LINK.AS 10.0.0.1:1 PLAIN FRESH {name}; READ")).await;
            end.say(":1\r\n").await;
        }
    }
    for call in calls {
        assert_eq!(call.await.unwrap().unwrap(), Reply::Integer(1));
    }
}
