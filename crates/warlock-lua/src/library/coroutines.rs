//! `coroutine`

use super::{Arguments, Native, bind};
use crate::value::{Id, Value};
use crate::vm::{Coroutine, Fault, Status, Vm};

pub(super) const FUNCTIONS: &[Native] = &[
    Native("create", |vm, arguments| create(vm, arguments).and_then(|new| vm.give(new))),
    Native("resume", resume),
    Native("running", |vm, _| vm.give(running(vm).map_or(Value::Nil, Value::Thread))),
    Native("status", status),
    Native("wrap", wrap),
    Native("yield", suspend),
];

fn create(vm: &mut Vm<'_>, arguments: Arguments) -> Result<Value, Fault> {
    let mut coroutine = Coroutine { status: Status::New, ..Coroutine::default() };
    coroutine.thread.stack.push(arguments.function(vm, 0)?);
    vm.heap.allocate(coroutine.thread.bytes())?;
    Ok(Value::Thread(vm.heap.coroutines.add(coroutine)))
}

fn wrap(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let coroutine = create(vm, arguments)?;
    let function = bind(vm.heap, &Native("?", resume_wrapped), &[coroutine])?;
    vm.give(function)
}

fn resume(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let coroutine = first(vm, arguments)?;
    match go_on(vm, coroutine, &arguments.rest(vm, 1))? {
        Ok(results) => vm.give_all([Value::True].into_iter().chain(results)),
        Err(error) => vm.give_all([Value::False, error]),
    }
}

fn resume_wrapped(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let Value::Thread(coroutine) = *vm.upvalue(0) else { unreachable!("it was bound to one") };
    match go_on(vm, coroutine, &arguments.rest(vm, 0))? {
        Ok(results) => vm.give_all(results),
        Err(error) => Err(match vm.heap.coerced(error) {
            Some(text) => vm.error_at(1, &text),
            None => Fault::Error(error),
        }),
    }
}

fn go_on(vm: &mut Vm<'_>, id: Id, with: &[Value]) -> Result<Result<Vec<Value>, Value>, Fault> {
    match status_of(vm, id) {
        "suspended" => vm.resume(id, with),
        other => {
            Ok(Err(vm.heap.new_string(format!("cannot resume {other} coroutine").as_bytes())?))
        }
    }
}

fn suspend(vm: &mut Vm<'_>, _: Arguments) -> Result<(), Fault> {
    Err(match vm.can_yield() {
        true => Fault::Yield,
        false => vm.bare_error(b"attempt to yield across metamethod/C-call boundary"),
    })
}

fn status(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let coroutine = first(vm, arguments)?;
    vm.give_string(status_of(vm, coroutine).as_bytes())
}

fn status_of(vm: &Vm<'_>, coroutine: Id) -> &'static str {
    match vm.heap.coroutines[coroutine].status {
        Status::New | Status::Suspended => "suspended",
        Status::Active if running(vm) == Some(coroutine) => "running",
        Status::Active => "normal",
        Status::Dead => "dead",
    }
}

fn running(vm: &Vm<'_>) -> Option<Id> {
    vm.resumed.last().map(|(coroutine, _)| *coroutine)
}

fn first(vm: &mut Vm<'_>, arguments: Arguments) -> Result<Id, Fault> {
    let Value::Thread(coroutine) = arguments.get(vm, 0) else {
        return Err(vm.bad_argument(0, "coroutine expected"));
    };
    Ok(coroutine)
}
