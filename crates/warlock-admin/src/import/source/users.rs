//! `--users`: copies the users of the source, with the hashes of their passwords.

use std::collections::BTreeMap;

use warlock_client::Error;
use warlock_errors::ErrorCode;
use warlock_resp::Value;
use warlock_resp::text::escape;

use super::Source;
use crate::import::cluster::Cluster;
use crate::import::connection::{bytes, items};
use crate::import::endpoint::Endpoint;
use crate::import::refusal;
use crate::import::report::{Reason, Tally};
use crate::output::failure::Failure;

/// The rules of each user as `ACL LIST` shows them, by its name.
type Listing = BTreeMap<Vec<u8>, Vec<u8>>;

/// What has been copied. Redis does not replicate users, so a copy is repeated to follow them.
pub(in crate::import) struct Users {
    /// The user of the import, which must keep its password and its rights.
    own: Vec<u8>,
    /// The users of the source at the last copy.
    seen: Listing,
    /// Those of them that the cluster has taken.
    copied: Vec<Vec<u8>>,
}

impl Users {
    /// Checks, without a change, that the sources show their users and that the cluster takes
    /// them. Also returns warnings.
    pub(in crate::import) fn prepare(
        sources: &mut [Source],
        cluster: &mut Cluster,
    ) -> Result<(Self, Vec<String>), Failure> {
        let own = cluster.user().to_vec();
        let theirs = listing(sources, &mut Tally::default())?;
        // It fails if the user lacks the right, or the cluster has not finished its upgrade.
        rule_error(cluster.call(&[b"ACL", b"SETUSER", &own, NO_RULE])?)?;
        let mut warnings = Vec::new();
        let present = cluster.call(&[b"ACL", b"USERS"])?;
        let is_replaced =
            |name: &&[u8]| theirs.contains_key(*name) && ![&own[..], DEFAULT].contains(name);
        let replaced = Vec::from_iter(items(&present).iter().map(bytes).filter(is_replaced));
        if !replaced.is_empty() {
            let names = replaced.join(&b", "[..]);
            warnings.push(format!("these users of the cluster are replaced: {}", escape(names)));
        }
        if theirs.get(DEFAULT).is_some_and(|rules| words(rules).any(|it| it.starts_with(b"#"))) {
            warnings.push(
                "the password of the source's user default (requirepass) is not copied: give its \
                 clients another user, or set it with ACL SETUSER"
                    .to_owned(),
            );
        }
        Ok((Self { own, seen: Listing::new(), copied: Vec::new() }, warnings))
    }

    /// Repeats in the cluster what has changed in the sources since the last call. Returns the
    /// number of users that the cluster now has from them.
    pub(in crate::import) fn copy(
        &mut self,
        sources: &mut [Source],
        cluster: &mut Cluster,
        skipped: &mut Tally,
    ) -> Result<u64, Failure> {
        let mut now = listing(sources, skipped)?;
        now.remove(DEFAULT);
        let mut stale = self.copied.clone();
        stale.retain(|name| now.get(name) != self.seen.get(name));
        self.copied.retain(|name| !stale.contains(name));
        for (name, rules) in now.iter().filter(|(name, it)| self.seen.get(*name) != Some(it)) {
            if *name == self.own {
                skipped.note(Reason::UserInUse, "", 0, name);
            } else if (Transfer { name, source: &mut sources[0], cluster, skipped }).run(rules)? {
                self.copied.push(name.clone());
            }
        }
        // A user whose new rules were refused must not keep rights that the source has revoked.
        for name in stale.iter().filter(|name| !self.copied.contains(name)) {
            if let Value::Error(text) = cluster.call(&[b"ACL", b"DELUSER", name])? {
                return Err(refusal("ACL DELUSER", &text));
            }
        }
        self.seen = now;
        Ok(self.copied.len() as u64)
    }
}

const DEFAULT: &[u8] = b"default";

/// `ACL SETUSER` refuses it, and then applies none of the rules before it.
const NO_RULE: &[u8] = b"?";

/// One user on its way.
struct Transfer<'a> {
    name: &'a [u8],
    source: &'a mut dyn Endpoint,
    cluster: &'a mut dyn Endpoint,
    skipped: &'a mut Tally,
}

impl Transfer<'_> {
    /// Returns whether the cluster has taken the user.
    fn run(&mut self, listed: &[u8]) -> Result<bool, Failure> {
        let rules = rules(listed);
        if self.set(&rules)?.is_none() {
            return Ok(true);
        }
        let mut known = Vec::new();
        for rule in rules {
            known.extend(self.translate(rule)?);
        }
        let error = self.set(&known)?;
        if let Some(text) = &error {
            self.skipped.note(Reason::UserRefused, text, 0, self.name);
        }
        Ok(error.is_none())
    }

    /// Replaces the user's rules. Returns the error if the cluster refuses one of them.
    fn set(&mut self, rules: &[Vec<u8>]) -> Result<Option<String>, Failure> {
        let arguments = arguments(rules);
        let mut words: Vec<&[u8]> = vec![b"ACL", b"SETUSER", self.name, b"reset"];
        words.extend(arguments.iter().map(Vec::as_slice));
        rule_error(self.cluster.call(&words)?)
    }

    /// The rules that have the effect of `rule` on the commands that the cluster has. Only a rule
    /// about commands is ever left out: without another one, the user could gain rights.
    fn translate(&mut self, rule: Vec<u8>) -> Result<Vec<Vec<u8>>, Failure> {
        let [sign @ (b'+' | b'-'), name @ ..] = &rule[..] else { return Ok(vec![rule]) };
        if self.is_known(&rule)? {
            return Ok(vec![rule]);
        }
        let mut known = Vec::new();
        if let Some(category) = name.strip_prefix(b"@") {
            let Value::Array(commands) = self.source.call(&[b"ACL", b"CAT", category])? else {
                return Ok(vec![rule]);
            };
            for command in commands.iter().map(|it| [&[*sign], bytes(it)].concat()) {
                known.extend(self.is_known(&command)?.then_some(command));
            }
        }
        self.skipped.note(Reason::RuleLacking, &escape(rule), 0, self.name);
        Ok(known)
    }

    fn is_known(&mut self, rule: &[u8]) -> Result<bool, Failure> {
        let reply = self.cluster.call(&[b"ACL", b"SETUSER", self.name, rule, NO_RULE])?;
        let blames_rule = [b"'", rule, b"': Unknown command"].concat();
        Ok(!bytes(&reply).windows(blames_rule.len()).any(|it| it == blames_rule))
    }
}

/// The error in a reply to `ACL SETUSER`. Fails if it is not about the rules.
fn rule_error(reply: Value) -> Result<Option<String>, Failure> {
    let Value::Error(text) = reply else { return Ok(None) };
    match ErrorCode::of_reply(&text) {
        Some(_) => Err(Error::Server(text).into()),
        None => Ok(Some(text)),
    }
}

/// The users of all shards. If they differ, the first shard that has a user decides.
fn listing(sources: &mut [Source], skipped: &mut Tally) -> Result<Listing, Failure> {
    let mut users = Listing::new();
    for source in sources {
        let reply = source.call(&[b"ACL", b"LIST"])?;
        if let Value::Error(text) = &reply {
            return Err(refusal("ACL LIST", text)
                .advise("Allow the source's user this command, or import without --users."));
        }
        for line in items(&reply) {
            let mut parts = bytes(line).splitn(3, |byte| *byte == b' ').skip(1);
            let (name, rules) =
                (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
            if users.entry(name.to_vec()).or_insert_with(|| rules.to_vec()) != rules
                && name != DEFAULT
            {
                skipped.note(Reason::UserDiffers, "", 0, name);
            }
        }
    }
    Ok(users)
}

fn words(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| *byte == b' ').filter(|word| !word.is_empty())
}

/// The rules of a user one by one, with `(` and `)` around those of a selector.
fn rules(listed: &[u8]) -> Vec<Vec<u8>> {
    let (mut rules, mut is_selector) = (Vec::new(), false);
    // Redis 6.0 has no rules for channels, and lets everybody use all.
    if !words(listed).any(|word| word.starts_with(b"&") || word == b"resetchannels") {
        rules.push(b"&*".to_vec());
    }
    for mut word in words(listed) {
        if let Some(rest) = word.strip_prefix(b"(") {
            rules.push(b"(".to_vec());
            (word, is_selector) = (rest, true);
        }
        // A pattern may end with a parenthesis. A selector ends with a rule about commands.
        let is_pattern = word.first().is_some_and(|first| b"~%&".contains(first));
        match word.strip_suffix(b")").filter(|_| is_selector && !is_pattern) {
            Some(rest) => {
                rules.extend([rest.to_vec(), b")".to_vec()]);
                is_selector = false;
            }
            None => rules.push(word.to_vec()),
        }
    }
    rules
}

/// The arguments for `ACL SETUSER`, in which a selector is one.
fn arguments(rules: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let (mut arguments, mut start) = (Vec::<Vec<u8>>::new(), 0);
    for rule in rules {
        match &rule[..] {
            b"(" => start = arguments.len(),
            b")" => {
                let inner = arguments.split_off(start).join(&b' ');
                arguments.push([b"(", &inner[..], b")"].concat());
            }
            _ => arguments.push(rule.clone()),
        }
    }
    arguments
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::connection::Requests;

    /// A server that answers each command, given as its words, with a function.
    struct Server<F>(F);

    impl<F: FnMut(&[&[u8]]) -> Value> Endpoint for Server<F> {
        fn exchange(&mut self, _: &Requests) -> Result<Vec<Value>, Failure> {
            unreachable!("users are copied command by command")
        }

        fn call(&mut self, words: &[&[u8]]) -> Result<Value, Failure> {
            Ok(self.0(words))
        }
    }

    /// The rules that a cluster takes which lacks all that has `new` in its name, and the summary.
    fn transfer(listed: &str) -> (Option<String>, String) {
        let (mut taken, mut skipped) = (None, Tally::default());
        let category = ["get", "newget"].map(|name| Value::Bulk(name.into()));
        let source = &mut Server(|_: &[&[u8]]| Value::Array(category.to_vec()));
        let cluster = &mut Server(|words: &[&[u8]]| {
            let rules = Vec::from_iter(words[3..].iter().map(|it| String::from_utf8_lossy(it)));
            let Some(rule) = rules.iter().find(|it| it.contains("new") || *it == "?") else {
                taken = Some(rules.join(" "));
                return Value::Simple("OK".to_owned());
            };
            let why = if rule.contains(['+', '-']) { "Unknown command" } else { "Syntax error" };
            Value::Error(format!("ERR Error in ACL SETUSER modifier '{rule}': {why}"))
        });
        let mut transfer = Transfer { name: b"me", source, cluster, skipped: &mut skipped };
        let is_taken = transfer.run(listed.as_bytes()).unwrap();
        assert_eq!([is_taken, !skipped.has_losses()], [taken.is_some(); 2]);
        (taken, serde_json::to_string(&skipped).unwrap())
    }

    #[test]
    fn a_user_gains_no_right_from_a_rule_that_the_cluster_lacks() {
        let (taken, summary) = transfer("on &c +@all -@news (~k +set +newset)");
        assert_eq!(taken.unwrap(), "reset on &c +@all -get (~k +set)");
        assert!(summary.contains("-@news") && summary.contains("+newset"), "{summary}");
        let (taken, summary) = transfer("on &c +@all newlimit=1");
        assert!(taken.is_none() && summary.contains("newlimit=1"), "{summary}");
    }

    #[test]
    fn selectors_stay_whole_and_users_of_redis_6_keep_their_channels() {
        let read = |listed: &str| {
            String::from_utf8(arguments(&rules(listed.as_bytes())).join(&b'|')).unwrap()
        };
        assert_eq!(read("on #ab ~* +@all"), "&*|on|#ab|~*|+@all");
        assert_eq!(
            read("on ~f(x) resetchannels -@all (~g(y) &c -@all +get) (resetchannels +@all)"),
            "on|~f(x)|resetchannels|-@all|(~g(y) &c -@all +get)|(resetchannels +@all)"
        );
    }
}
