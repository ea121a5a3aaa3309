//! Which outdated pod is replaced next. The nodes decide, because a pod stays ready with a full
//! disk, and for a while on a dead machine.

use std::collections::BTreeSet;

use super::pod::{Page, Pod};

/// Fetches a page of a pod.
type Ask<'a> = &'a dyn Fn(&Pod, &str) -> Page;

/// The pod to replace next, or `None` if no pod is outdated. The error says why no pod can be
/// replaced now.
pub(super) fn next_to_replace<'a>(
    pods: &[&'a Pod],
    ask: Ask<'_>,
) -> Result<Option<&'a Pod>, String> {
    let mut first_obstacle = None;
    for pod in pods.iter().rev().filter(|it| it.is_outdated) {
        let Some(obstacle) = obstacle(pod, pods, ask) else { return Ok(Some(pod)) };
        first_obstacle.get_or_insert(obstacle);
    }
    first_obstacle.map_or(Ok(None), Err)
}

/// Why `pod` cannot be replaced now. A ready pod is replaced only if all others agree. A pod that
/// is not ready is replaced if a majority agrees, or if no pod serves anyway.
fn obstacle(pod: &Pod, pods: &[&Pod], ask: Ask<'_>) -> Option<String> {
    let others = pods.iter().filter(|it| it.name != pod.name);
    let mut objections = others.filter_map(|it| agrees(it, pod, pods.len(), ask).err());
    let first = objections.next()?;
    let serves = |it: &&Pod| it.is_ready || matches!(ask(it, "/readyz"), Ok((200, _)));
    let is_spare = !pod.is_ready
        && (2 * (pods.len() - 2 - objections.count()) > pods.len() || !pods.iter().any(serves));
    (!is_spare).then_some(first)
}

/// Whether `witness` is ready, and says that the cluster can spare `pod`.
fn agrees(witness: &Pod, pod: &Pod, size: usize, ask: Ask<'_>) -> Result<(), String> {
    if !witness.is_ready {
        return Err(format!("waiting until the pod {} is ready", witness.name));
    }
    let is_spare = match ask(witness, &format!("/can-stop/{}", pod.name))? {
        (404, _) => matches!(ask(witness, "/readyz")?, (200, text) if spares_any(&text, size)),
        (status, _) => status == 200,
    };
    is_spare.ok_or_else(|| {
        format!(
            "waiting until the cluster can spare the pod {}: see warlock-admin status",
            pod.name
        )
    })
}

/// Whether the page `/readyz` shows that the cluster can spare a node. A node of 0.6.0 has only
/// this page, which names the full nodes unless that needs a login.
fn spares_any(readyz: &str, size: usize) -> bool {
    let lines = readyz.lines().filter_map(|line| line.split_once(": "));
    let full = lines.filter(|(_, it)| it.starts_with("disk full") || it.starts_with("memory full"));
    let full = BTreeSet::from_iter(full.map(|(node, _)| node)).len();
    // If more than a bare majority has free space, one node is spare. If fewer have, the cluster
    // takes no writes anyway.
    full == 0 || size.saturating_sub(full) != size / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The index of the pod to replace. Each letter is a pod: `o` is outdated, `n` is new, and a
    /// capital is ready.
    fn next(letters: &str, ask: Ask<'_>) -> Option<usize> {
        let pods = Vec::from_iter(letters.chars().enumerate().map(|(number, letter)| Pod {
            name: number.to_string(),
            is_ready: letter.is_uppercase(),
            is_outdated: letter.eq_ignore_ascii_case(&'o'),
            ..Pod::default()
        }));
        next_to_replace(&Vec::from_iter(&pods), ask).ok()?.map(|pod| pod.name.parse().unwrap())
    }

    fn page(is_ok: bool) -> (u16, String) {
        (if is_ok { 200 } else { 503 }, String::new())
    }

    #[test]
    fn no_replacement_takes_the_majority_away() {
        for (letters, expected) in [
            ("OOO", Some(2)),
            ("OON", Some(1)),
            ("OOn", None),
            ("oOO", Some(0)),
            ("nOO", None),
            ("ooO", None),
            ("ooo", Some(2)),
            ("noOOO", Some(1)),
            ("NNN", None),
            ("O", Some(0)),
            ("o", Some(0)),
        ] {
            assert_eq!(next(letters, &|pod, _| Ok(page(pod.is_ready))), expected, "{letters}");
        }
    }

    #[test]
    fn the_nodes_know_better_than_the_kubelets() {
        let first_is_full = |_: &Pod, path: &str| Ok(page(path == "/can-stop/0"));
        assert_eq!(["OOO", "NOO"].map(|it| next(it, &first_is_full)), [Some(0), None]);
        let first_is_dead =
            |pod: &Pod, _: &str| (pod.name != "0").then(|| page(true)).ok_or_else(String::new);
        let next_ones = ["OOO", "NOO", "NOo"].map(|it| next(it, &first_is_dead));
        assert_eq!(next_ones, [Some(0), None, None]);
        assert_eq!(next("ooo", &|_, _| Ok(page(true))), None, "the cluster serves");
        assert_eq!(next("OOO", &|_, _| Err(String::new())), None, "no pod can be asked");
    }

    #[test]
    fn nodes_of_the_last_release_are_judged_by_their_readiness() {
        for (letters, text, expected) in [
            ("OOO", "ready\n", Some(2)),
            ("OO", "ready\nmaster n1 v1.b1.n1\n", Some(1)),
            ("OOO", "ready\nn1: disk full\nn1: memory full (backend.memory_max)\n", None),
            ("OOO", "ready\nn1: disk full\nn2: memory full (backend.memory_max)\n", Some(2)),
            ("OOOOO", "ready\nn1: disk full\n", Some(4)),
            ("OOOOO", "ready\nn1: disk full\nn2: disk full\n", None),
        ] {
            let ask =
                |_: &Pod, path: &str| Ok((if path == "/readyz" { 200 } else { 404 }, text.into()));
            assert_eq!(next(letters, &ask), expected, "{text}");
        }
    }
}
