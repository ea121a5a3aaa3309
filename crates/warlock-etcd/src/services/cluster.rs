//! The parts of the Cluster and Maintenance services that clients need.
//!
//! As in etcd they need no login, because clients ask for the members before they log in. A client
//! without one learns only what it needs to find a node.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use warlock_etcd_messages::{
    ALARM_ACTIONS, AlarmRequest, Empty, HeaderResponse, MemberListRequest, MemberListResponse,
    StatusResponse, word,
};

use super::Call;
use crate::host::{Cluster, Facts};
use crate::limits::MEMBERS_TIME_MAX;
use crate::status::{Code, NO_LEADER, NO_SPACE, Result};
use crate::watches::probe;

/// The least size that is reported, because tools divide by it.
const SIZE_MIN: u64 = 4096;

pub(crate) async fn members(call: &Call, request: MemberListRequest) -> Result<MemberListResponse> {
    let (revision, began) = (admit(call, request.linearizable).await?, Instant::now());
    let mut members = loop {
        match call.cluster().members() {
            (_, false) if began.elapsed() < MEMBERS_TIME_MAX => {
                sleep(Duration::from_millis(10)).await;
            }
            (members, _) => break members,
        }
    };
    let scheme = if call.client.peer.is_tls { "https://" } else { "http://" };
    for member in &mut members {
        member.peer_urls.retain(|_| revision.is_some());
        let urls = member.client_urls.iter_mut().chain(&mut member.peer_urls);
        urls.for_each(|address| address.insert_str(0, scheme));
    }
    Ok(MemberListResponse { header: call.header(0), members })
}

/// Asks for the addresses of the members now and then, because one that is down cannot tell its
/// own.
pub(crate) async fn learn_members(cluster: &dyn Cluster) -> Infallible {
    loop {
        let is_known = cluster.members().0.iter().all(|it| !it.client_urls.is_empty());
        sleep(Duration::from_secs(if is_known && cluster.master().is_some() { 60 } else { 3 }))
            .await;
    }
}

pub(crate) async fn status(call: &Call, _: Empty) -> Result<StatusResponse> {
    let (revision, cluster) = (admit(call, false).await?, call.cluster());
    let Facts { applied, bytes, is_learner, is_full, .. } =
        revision.map(|_| cluster.facts()).unwrap_or_default();
    let (header, master) = (cluster.header(revision.unwrap_or(0)), cluster.master());
    let errors =
        master.is_none().then_some(NO_LEADER).into_iter().chain(is_full.then_some(NO_SPACE));
    let size = bytes.max(SIZE_MIN).cast_signed();
    Ok(StatusResponse {
        raft_term: header.raft_term,
        header: Some(header),
        version: cluster.version().to_owned(),
        db_size: size,
        db_size_in_use: size,
        leader: master.unwrap_or(0),
        raft_index: applied,
        raft_applied_index: applied,
        errors: errors.map(|it| it.text.into_owned()).collect(),
        is_learner,
    })
}

pub(crate) async fn alarm(call: &Call, request: AlarmRequest) -> Result<HeaderResponse> {
    if word(ALARM_ACTIONS, request.action) == Some("ACTIVATE") {
        return Err(
            Code::Unimplemented.saying("Warlock has no alarms: to stop writes, use CLIENT PAUSE")
        );
    }
    defragment(call, Empty {}).await
}

pub(crate) async fn defragment(call: &Call, _: Empty) -> Result<HeaderResponse> {
    Ok(call.done(admit(call, false).await?.unwrap_or(0)))
}

/// Has the node judge the connection. Returns the revision, if the client may read it.
async fn admit(call: &Call, is_linearizable: bool) -> Result<Option<i64>> {
    let page = match call.caller().await {
        Ok(caller) if is_linearizable => probe(&caller).await,
        Ok(caller) => probe(&caller.accepting_stale()).await,
        Err(status) => Err(status),
    };
    match page {
        Err(status) if status.is_about_user() => Ok(None),
        page => Ok(Some(page?.newest)),
    }
}
