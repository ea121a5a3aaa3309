//! How much of a stream its heavy commands [visit](crate::commands::spec::cost).

use warlock_data::base::version::Version;
use warlock_data::value::stream::Stream;
use warlock_resp::Request;

use super::reading::Reading;
use crate::commands::Outcome;
use crate::commands::args::Args;
use crate::commands::spec::Stored;
use crate::commands::streams::trim::TrimOptions;

/// `XAUTOCLAIM` looks at so many pending entries for each that it may claim.
pub(super) const CLAIM_ATTEMPTS: usize = 10;

/// It claims at most so many without `COUNT`.
pub(super) const CLAIM_COUNT: usize = 100;

pub(super) fn trimmed_bytes(request: Request<'_>, stored: Stored<'_>) -> Outcome<usize> {
    let trim = TrimOptions::parse(Args::new(request, 2), Version::NEWEST)?;
    let Some(stream) = stored.view::<Stream<'_>>() else { return Ok(0) };
    Ok(stored.share(trim.visited(&stream), stream.len()))
}

pub(super) fn delivered_bytes(request: Request<'_>, stored: Stored<'_>) -> Outcome<usize> {
    let reading = Reading::parse(Args::new(request, 1), true, Version::NEWEST)?;
    let Some((stream, (group, consumer))) = stored.view::<Stream<'_>>().zip(reading.group) else {
        return Ok(0);
    };
    let wants_history = |(key, id): &(&[u8], &[u8])| *key == stored.key && *id != b">";
    let new = stream.group(group).map_or(0, |it| stream.len() - stream.behind(it.delivered));
    let held = match reading.streams.iter().any(wants_history) {
        true => stream.pending_count(group, Some(consumer)),
        false => 0,
    };
    let claimable = reading.claim_ms.map_or(0, |_| stream.pending_count(group, None));
    let entries = (new + held).min(reading.most() as u64) + claimable;
    Ok(stored.share(entries, stream.len().max(entries)))
}

pub(super) fn claimed_bytes(request: Request<'_>, stored: Stored<'_>) -> Outcome<usize> {
    let (group, mut options) = (Args::new(request, 2).next()?, Args::new(request, 6));
    options.takes("JUSTID");
    let count = match options.takes_option("COUNT") {
        true => options.next_natural("")?,
        false => CLAIM_COUNT,
    };
    let Some(stream) = stored.view::<Stream<'_>>() else { return Ok(0) };
    let entries =
        stream.pending_count(group, None).min(count.saturating_mul(CLAIM_ATTEMPTS) as u64);
    Ok(stored.share(entries, stream.len().max(entries)))
}

/// Of `XGROUP`, only the removal of a group or a consumer takes long.
pub(super) fn forgotten_bytes(request: Request<'_>, stored: Stored<'_>) -> Outcome<usize> {
    let mut args = Args::new(request, 1);
    let removes = args.takes("DESTROY") || args.takes("DELCONSUMER");
    let Some(stream) = stored.view::<Stream<'_>>().filter(|_| removes) else { return Ok(0) };
    let entries = stream.pending_count(Args::new(request, 3).next()?, None) + stream.members();
    Ok(stored.share(entries, stream.len().max(entries)))
}
