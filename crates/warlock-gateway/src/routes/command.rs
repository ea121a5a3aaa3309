//! Any command, or a transaction, as JSON.
//!
//! 4xx says that the request was not executed (G2), so an error that may follow an effect gets 500.
//! A call that has used its serial gets 200 with its error, because 200 moves the serial on.
//! `SESSION.CALL` and `LOCK.COMMIT` need no such care: their errors are inside a `result`.

pub(super) mod call;
mod outcome;
mod treatment;

use std::slice::from_ref;

use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use bytes::Bytes;
use warlock_bridge::auth::Caller;
use warlock_bridge::link::{Access, Command, Reply};
use warlock_bridge::problem::Problem;
use warlock_errors::{
    ErrorCode, HttpError, expected_serial, is_final_unknown, is_raised_by_script, is_refusal,
    is_refusal_of_script, reason_for_abort,
};

use self::call::{Body, Call, Words};
use self::outcome::Outcome;
pub use self::treatment::Treatment;
use self::treatment::{innermost, is_among, unguarded};
use super::{invalid, respond_at_length};
use crate::parameters::{DATABASE, Given, ID_MAX, number};
use crate::text::shown;

pub(super) const PATH: &str = "/v1/command";
pub(super) const SESSION: &str = "warlock-session";
pub(super) const SERIAL: &str = "warlock-serial";

/// The commands that can fail after they have written.
const SCRIPTS: &str = "eval evalsha fcall";

/// Makes a request exactly-once.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Header))]
struct Once {
    /// With `Warlock-Serial`: execute the request once in this session, however often it is sent.
    #[cfg_attr(test, param(rename = "Warlock-Session", required = false, minimum = 1))]
    session: u64,
    /// 1 for the session's first call. Add 1 after each 200.
    #[cfg_attr(test, param(rename = "Warlock-Serial", required = false, minimum = 1))]
    serial: u64,
}

/// The replies to one call.
struct Answer {
    /// The reply to the command, or to `EXEC`.
    reply: Reply,
    /// The replies to `MULTI` and to each queued command, for a transaction.
    queued: Vec<Reply>,
}

/// One command, or a list that is executed as a transaction.
#[cfg(test)]
#[derive(utoipa::ToSchema)]
#[serde(untagged)]
#[schema(examples(json!(["INCRBY", "visits", 1]), json!([["SET", "a", "1"], ["GET", "a"]])))]
#[expect(dead_code, reason = "it only describes the route")]
enum Commands {
    One(CommandWords),
    List(Vec<CommandWords>),
    NamedOne { command: CommandWords },
    NamedList { commands: Vec<CommandWords> },
    Pipeline { pipeline: Vec<PipelineCall> },
}

/// One command, or a transaction. The calls of a pipeline run in order, and take one serial each.
#[cfg(test)]
#[derive(utoipa::ToSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "it only describes the route")]
enum PipelineCall {
    One(CommandWords),
    List(Vec<CommandWords>),
}

/// The name of a command, and its arguments.
#[cfg(test)]
#[derive(utoipa::ToSchema)]
#[schema(min_items = 1)]
#[expect(dead_code, reason = "it only describes the route")]
struct CommandWords(Vec<Word>);

/// A name or an argument. A number is sent with the digits that it has in the body.
#[cfg(test)]
#[derive(utoipa::ToSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "it only describes the route")]
enum Word {
    Text(crate::text::Text),
    Number(f64),
}

routes! {
    "/v1/command" post(run_command) => &[DATABASE];
}

/// Run a command, a transaction or a pipeline
///
/// Commands that change the state of a connection are refused. A list whose last command is
/// `SESSION.CALL id serial lowest after EXEC` is a transaction that is executed once. The reply to
/// that command is the `result`.
#[cfg_attr(test, utoipa::path(post, path = "/v1/command", tag = "commands",
    params(Once), request_body = Commands,
    responses(
        (status = 200, body = Outcome, description = "The request was executed. A call with a \
            serial may have failed nevertheless, and then there is an `error`."),
        (status = 404, description = "The script, session or group of the command does not exist."),
        (status = 409, description = "The command conflicts with the data, or the serial with \
            those that were used."),
        (status = 500, body = Outcome, description = "With an `error`: a script or a list has \
            failed, and keeps its writes. Otherwise the gateway has a bug."),
    ),
))]
async fn run_command(
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, Problem> {
    let caller = caller.in_database(Given::parse(&[DATABASE], &uri, b"")?.number(DATABASE.name));
    let (body, once) = (Body::parse(&body)?, Once::of_headers(&headers)?);
    match body {
        Body::Call(mut call) => {
            let once = once.or_else(|| Once::take_from(&mut call));
            run_call(&caller, &call, once).await
        }
        Body::Pipeline(calls) => run_pipeline(&caller, &calls, once).await,
    }
}

async fn run_call(
    caller: &Caller,
    call: &Call<'_>,
    once: Option<Once>,
) -> Result<Response, Problem> {
    let answer = require_effect(caller, call, once, send_one(caller, call, once).await?).await?;
    let (outcome, access) = (Outcome::of(call, &answer), access_of(caller, from_ref(call), once));
    let mut response = respond_at_length(caller, access, &outcome)?;
    if outcome.has_failed() && once.is_none() && !call.has_own_serial() {
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
    }
    Ok(response)
}

/// Each call gets the outcome or the problem that it would get by itself.
async fn run_pipeline(
    caller: &Caller,
    calls: &[Call<'_>],
    first: Option<Once>,
) -> Result<Response, Problem> {
    let sent = send(caller, calls, first).await?;
    let mut answers = Vec::with_capacity(sent.len());
    // A serial is used if a later one is, which saves the question.
    let mut is_used = false;
    for (index, (call, answer)) in calls.iter().zip(sent).enumerate().rev() {
        let once = first.map(|it| it.after(index));
        let answer = match answer {
            Ok(it) if is_used && it.error().is_some_and(|text| !is_refused(call, text)) => Ok(it),
            Ok(it) => require_effect(caller, call, once, it).await,
            problem => problem,
        };
        is_used |= once.is_some() && answer.is_ok();
        answers.push(answer);
    }
    let outcomes = calls.iter().zip(answers.iter().rev()).map(|(call, answer)| match answer {
        Ok(answer) => Outcome::of(call, answer),
        Err(problem) => Outcome::of_problem(problem),
    });
    let outcome = Outcome::of_pipeline(outcomes.collect());
    respond_at_length(caller, access_of(caller, calls, first), &outcome)
}

/// Turns the error of a call that has had no effect into a problem.
async fn require_effect(
    caller: &Caller,
    call: &Call<'_>,
    once: Option<Once>,
    answer: Answer,
) -> Result<Answer, Problem> {
    if let Some(text) = answer.error()
        && !has_effect(caller, call, once, text).await?
    {
        return Err(problem_of(text));
    }
    Ok(answer)
}

impl Answer {
    /// Takes the replies to `call` from those of its request.
    fn take(call: &Call<'_>, replies: &mut impl Iterator<Item = Reply>) -> Result<Self, Problem> {
        let ahead = if let Call::One(_) = call { 0 } else { 1 + call.commands().len() };
        let queued = Vec::from_iter(replies.take(ahead));
        let reply = replies.next().ok_or_else(|| Problem::unexpected("the command"))?;
        // The node aborts a transaction if it has refused a command, or `MULTI` itself. In a call
        // of a session, only the last reply tells the outcome: an earlier attempt may have decided.
        for (index, queued) in queued.iter().enumerate().filter(|_| !call.has_own_serial()) {
            let Reply::Error(text) = queued else { continue };
            return Err(match index.checked_sub(1) {
                Some(index) => Problem::from_reply(text).with_member("index", index),
                None => Problem::from_reply(text),
            });
        }
        Ok(Self { reply, queued })
    }

    fn error(&self) -> Option<&str> {
        if let Reply::Error(text) = &self.reply { Some(text) } else { None }
    }
}

impl Once {
    const fn after(self, calls: usize) -> Self {
        Self { serial: self.serial + calls as u64, ..self }
    }

    fn of_headers(headers: &HeaderMap) -> Result<Option<Self>, Problem> {
        let read = |name| match headers.get_all(name).iter().collect::<Vec<_>>()[..] {
            [] => Ok(None),
            [value] => number(value.as_bytes(), ID_MAX)
                .map(Some)
                .map_err(|fault| invalid(format!("{name} {} {fault}", shown(value.as_bytes())))),
            _ => Err(invalid(format!("{name} is given twice"))),
        };
        match (read(SESSION)?, read(SERIAL)?) {
            (Some(session), Some(serial)) => Ok(Some(Self { session, serial })),
            (None, None) => Ok(None),
            _ => Err(invalid("send both Warlock-Session and Warlock-Serial, or neither")),
        }
    }

    /// Removes `SESSION.ONCE` from the start of a command, where it means the same as the headers.
    fn take_from(call: &mut Call<'_>) -> Option<Self> {
        let Call::One(words) = call else { return None };
        let [name, session, serial, _, ..] = &words[..] else { return None };
        is_among(name, "session.once").then_some(())?;
        let (session, serial) = number(session, ID_MAX).ok().zip(number(serial, ID_MAX).ok())?;
        words.drain(..3);
        Some(Self { session, serial })
    }
}

async fn send_one(caller: &Caller, call: &Call<'_>, once: Option<Once>) -> Result<Answer, Problem> {
    send(caller, from_ref(call), once).await?.swap_remove(0)
}

/// Sends the calls, and returns an answer for each.
async fn send(
    caller: &Caller,
    calls: &[Call<'_>],
    first: Option<Once>,
) -> Result<Vec<Result<Answer, Problem>>, Problem> {
    if first.is_some() && calls.iter().any(Call::has_own_serial) {
        let detail = "SESSION.CALL and LOCK.COMMIT have serials of their own: send them without \
                      Warlock-Session, Warlock-Serial and SESSION.ONCE";
        return Err(invalid(detail));
    }
    let (treatment, access) = (admit(calls)?, access_of(caller, calls, first));
    let plain = |words: &Words<'_>| Command::new(&words[0]).args(&words[1..]);
    let mut commands = Vec::with_capacity(calls.len());
    for (place, call) in calls.iter().enumerate() {
        let last = |words: &Words<'_>| match first.map(|it| it.after(place)) {
            Some(it) => {
                Command::new("SESSION.ONCE").number(it.session).number(it.serial).args(words)
            }
            None => plain(words),
        };
        match call {
            Call::One(words) => commands.push(last(words)),
            Call::List(list) => {
                commands.push(Command::new("MULTI"));
                commands.extend(list.iter().map(plain));
                commands.push(last(&vec![b"EXEC".as_slice().into()]));
            }
            Call::ListInSession(list, exec) => {
                commands.push(Command::new("MULTI"));
                commands.extend(list.iter().chain([exec]).map(plain));
            }
        }
    }
    let mut replies = match treatment {
        _ if commands.is_empty() => Vec::new(),
        Treatment::Shared => caller.pipeline(access, commands).await?,
        Treatment::Alone => caller.send_alone(access, commands).await?,
        Treatment::Waiting | Treatment::Refused => caller.wait(commands).await?,
    }
    .into_iter();
    Ok(calls.iter().map(|call| Answer::take(call, &mut replies)).collect())
}

fn access_of(caller: &Caller, calls: &[Call<'_>], once: Option<Once>) -> Access {
    let only_reads = |words: &Words<'_>| caller.only_reads(&unguarded(words)[0]);
    let has_serial = once.is_some() || calls.iter().any(Call::has_own_serial);
    let is_read = !has_serial && calls.iter().flat_map(Call::commands).all(only_reads);
    if is_read { Access::Read } else { Access::Write }
}

/// The strictest treatment that a command of the calls needs, unless one is refused.
fn admit(calls: &[Call<'_>]) -> Result<Treatment, Problem> {
    let treated = calls.iter().flat_map(Call::commands).map(|words| (Treatment::of(words), words));
    match treated.max_by_key(|(treatment, _)| *treatment) {
        Some((Treatment::Refused, words)) => {
            let name = &innermost(words)[0];
            let advice = match &name.to_ascii_lowercase()[..] {
                b"select" => "; pass ?db=",
                b"session.watch" => "; use GET /v1/sessions/{id}/stream",
                _ => "",
            };
            let detail = format!(
                "{} would change or take over a connection, and a request has none of its \
                 own{advice}",
                shown(name)
            );
            Err(Problem::new(HttpError::CommandRefused, detail))
        }
        strictest => Ok(strictest.map_or(Treatment::Shared, |(treatment, _)| treatment)),
    }
}

/// Whether a call that has failed with `error` may have changed something, or has used its serial.
async fn has_effect(
    caller: &Caller,
    call: &Call<'_>,
    once: Option<Once>,
    error: &str,
) -> Result<bool, Problem> {
    if call.has_own_serial() || is_refused(call, error) {
        return Ok(false);
    }
    if let Some(once) = once {
        return is_used(caller, call, once, error).await;
    }
    Ok(script_of(call).is_some_and(|words| {
        let is_guarded = innermost(words).len() < words.len();
        let is_fenced = is_guarded && ErrorCode::of_reply(error) == Some(ErrorCode::Fenced);
        is_own(words, error) || !(is_fenced || is_refusal_of_script(error))
    }))
}

/// Whether the error is the node's, and not that of the call.
fn is_refused(call: &Call<'_>, error: &str) -> bool {
    !script_of(call).is_some_and(|it| is_own(it, error)) && is_refusal(reason_for_abort(error))
}

fn script_of<'c, 'a>(call: &'c Call<'a>) -> Option<&'c Words<'a>> {
    match call {
        Call::One(words) => Some(words).filter(|it| is_among(&innermost(it)[0], SCRIPTS)),
        Call::List(_) | Call::ListInSession(..) => None,
    }
}

/// A script can return any error, also one that looks like the node's.
fn is_own(script: &Words<'_>, error: &str) -> bool {
    let is_quoted = |word: &[u8]| str::from_utf8(word).is_ok_and(|it| it.contains(error));
    is_raised_by_script(error) || script.iter().any(|it| is_quoted(it))
}

/// Whether a call has used its serial, which its error does not tell. Under the serial 0 the same
/// call is never executed: it gets the next serial, or the same refusal as before.
async fn is_used(
    caller: &Caller,
    call: &Call<'_>,
    once: Once,
    error: &str,
) -> Result<bool, Problem> {
    let answer = send_one(caller, call, Some(Once { serial: 0, ..once })).await;
    let text = answer.as_ref().ok().and_then(Answer::error).unwrap_or_default();
    match expected_serial(text) {
        Some(next) => Ok(next > once.serial),
        None if text == error => Ok(false),
        // The session is over, so only the error matters.
        None if is_final_unknown(text) => Ok(true),
        None => Err(Problem::new(ErrorCode::Unknown, "the outcome is lost: repeat the request")),
    }
}

fn problem_of(error: &str) -> Problem {
    let problem = Problem::from_reply(reason_for_abort(error)).of_script();
    match expected_serial(error) {
        Some(next) => problem.with_member("expected", next),
        None if is_final_unknown(error) || problem.is(ErrorCode::NoReply) => {
            problem.with_member("final", true)
        }
        None => problem,
    }
}
