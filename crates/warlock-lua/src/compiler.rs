//! Makes code of a source in one pass: blocks, statements and variables.

mod expressions;
mod shortcuts;

use std::collections::BTreeMap;
use std::mem;

use self::expressions::{Expression, Place};
use super::code::{Capture, Chunk, Condition, Hint, Name, Op, Prototype, Wanted};
use super::lexer::{Lexer, SyntaxError, Token};
use super::value::Text;

/// Compiles a script. Error messages refer to it as `name`.
pub fn compile(name: &str, source: &[u8]) -> Result<Chunk, String> {
    let mut compiler = Compiler {
        lexer: Lexer::new(source),
        function: Function::default(),
        outer: Vec::new(),
        variables: BTreeMap::new(),
        nesting: 0,
        prototypes: Vec::new(),
        strings: Vec::new(),
        string_places: BTreeMap::new(),
    };
    compiler.script().map_err(|SyntaxError(text)| format!("{name}:{text}"))?;
    let Compiler { function, mut prototypes, strings, .. } = compiler;
    prototypes.push(function.prototype);
    prototypes.iter_mut().for_each(shortcuts::add);
    prototypes.iter_mut().for_each(Prototype::shrink);
    let hints = strings.iter().map(|_| Hint::default()).collect();
    Ok(Chunk { name: name.to_owned(), prototypes, strings, hints })
}

struct Compiler<'s> {
    lexer: Lexer<'s>,
    function: Function<'s>,
    /// The functions around it, the outermost first.
    outer: Vec<Function<'s>>,
    /// The local variables in scope, by name: the level of their function, and their slot.
    variables: BTreeMap<&'s [u8], Vec<(usize, usize)>>,
    nesting: usize,
    prototypes: Vec<Prototype>,
    strings: Vec<Text>,
    string_places: BTreeMap<Vec<u8>, usize>,
}

#[derive(Default)]
struct Function<'s> {
    prototype: Prototype,
    /// The names of its slots.
    locals: Vec<&'s [u8]>,
    /// How many values are on its stack.
    depth: usize,
    /// For each loop that is open, the jumps to its end.
    loops: Vec<Vec<usize>>,
}

impl<'s> Compiler<'s> {
    fn script(&mut self) -> Result<(), SyntaxError> {
        self.function.prototype.has_varargs = true;
        self.lexer.advance()?;
        self.statements()?;
        self.emit(Op::Return(self.function.depth), 0);
        match self.lexer.token == Token::End {
            true => Ok(()),
            false => Err(self.lexer.error("'<eof>' expected")),
        }
    }

    /// Parameters and body of a function, which is on the stack then.
    fn body(&mut self, is_method: bool, line: u32) -> Result<(), SyntaxError> {
        self.outer.push(mem::take(&mut self.function));
        if is_method {
            self.declare(b"self")?;
        }
        self.expect("(")?;
        while !self.is(")") {
            if self.takes("...")? {
                self.function.prototype.has_varargs = true;
                break;
            }
            let name = self.name()?;
            self.declare(name)?;
            if !self.takes(",")? {
                break;
            }
        }
        self.expect(")")?;
        let parameters = self.function.locals.len();
        (self.function.prototype.parameters, self.function.depth) = (parameters, parameters);
        self.statements()?;
        self.close("end", "function", line)?;
        self.emit(Op::Return(self.function.depth), 0);
        self.forget(0);
        let outer = self.outer.pop().expect("it was put there");
        self.prototypes.push(mem::replace(&mut self.function, outer).prototype);
        self.emit(Op::Closure(self.prototypes.len() - 1), 1);
        Ok(())
    }

    fn block(&mut self) -> Result<(), SyntaxError> {
        let depth = self.function.depth;
        self.statements()?;
        self.forget(depth);
        self.truncate(depth);
        Ok(())
    }

    fn statements(&mut self) -> Result<(), SyntaxError> {
        self.enter()?;
        while !self.is_at_block_end() {
            let is_last = self.is("return") || self.is("break");
            self.statement()?;
            self.takes(";")?;
            assert_eq!(self.function.depth, self.function.locals.len(), "only locals are left");
            if is_last {
                break;
            }
        }
        self.nesting -= 1;
        Ok(())
    }

    fn statement(&mut self) -> Result<(), SyntaxError> {
        let line = self.lexer.line;
        match () {
            () if self.takes("if")? => self.branches(line),
            () if self.takes("while")? => self.while_loop(line),
            () if self.takes("repeat")? => self.repeat_loop(line),
            () if self.takes("for")? => self.for_loop(line),
            () if self.takes("function")? => self.named_function(line),
            () if self.takes("local")? => self.local(line),
            () if self.takes("return")? => self.results(),
            () if self.takes("do")? => self.block().and_then(|()| self.close("end", "do", line)),
            () if self.takes("break")? => {
                if self.function.loops.is_empty() {
                    return Err(self.lexer.error("no loop to break"));
                }
                self.leave_loop(Op::Jump(Condition::Always, 0), 0);
                Ok(())
            }
            () => self.call_or_assignment(),
        }
    }

    fn branches(&mut self, line: u32) -> Result<(), SyntaxError> {
        let mut to_end = Vec::new();
        loop {
            self.value()?;
            self.expect("then")?;
            let to_next = self.emit(Op::Jump(Condition::Unless, 0), -1);
            self.block()?;
            if self.is("elseif") || self.is("else") {
                to_end.push(self.emit(Op::Jump(Condition::Always, 0), 0));
            }
            self.land(to_next);
            if !self.takes("elseif")? {
                break;
            }
        }
        if self.takes("else")? {
            self.block()?;
        }
        to_end.into_iter().for_each(|jump| self.land(jump));
        self.close("end", "if", line)
    }

    fn while_loop(&mut self, line: u32) -> Result<(), SyntaxError> {
        let depth = self.function.depth;
        let start = self.begin_loop();
        self.value()?;
        self.leave_loop(Op::Jump(Condition::Unless, 0), -1);
        self.loop_body(start)?;
        self.end_loop(depth);
        self.close("end", "while", line)
    }

    fn repeat_loop(&mut self, line: u32) -> Result<(), SyntaxError> {
        let depth = self.function.depth;
        let start = self.begin_loop();
        self.statements()?;
        self.close("until", "repeat", line)?;
        self.value()?;
        self.emit(Op::Jump(Condition::Unless, start), -1);
        self.end_loop(depth);
        Ok(())
    }

    /// Both kinds keep three values of their own below the variables.
    fn for_loop(&mut self, line: u32) -> Result<(), SyntaxError> {
        let (slot, names) = (self.function.depth, self.names()?);
        let start;
        if names.len() == 1 && self.takes("=")? {
            self.value()?;
            self.expect(",")?;
            self.value()?;
            match self.takes(",")? {
                true => drop(self.value()?),
                false => _ = self.emit(Op::Number(1.0), 1),
            }
            self.emit(Op::Prepare(slot), 0);
            start = self.begin_loop();
            self.leave_loop(Op::Count(slot, 0), 1);
        } else if self.takes("in")? {
            self.values(3)?;
            start = self.begin_loop();
            (slot..slot + 3).for_each(|slot| _ = self.emit(Op::GetLocal(slot), 1));
            self.emit(Op::Call(slot + 3, exactly(names.len())), 0);
            self.function.depth = slot + 3 + names.len();
            self.leave_loop(Op::Iterate(slot, 0), 0);
        } else {
            return Err(self.lexer.error("'=' or 'in' expected"));
        }
        [&b""[..]; 3].into_iter().chain(names).try_for_each(|name| self.declare(name))?;
        self.loop_body(start)?;
        self.end_loop(slot);
        self.close("end", "for", line)
    }

    /// Gives where each turn starts, by dropping the variables of the last one.
    fn begin_loop(&mut self) -> usize {
        self.function.loops.push(Vec::new());
        self.emit(Op::Truncate(self.function.depth), 0)
    }

    fn loop_body(&mut self, start: usize) -> Result<(), SyntaxError> {
        self.expect("do")?;
        self.statements()?;
        self.emit(Op::Jump(Condition::Always, start), 0);
        Ok(())
    }

    fn leave_loop(&mut self, jump: Op, growth: isize) {
        let jump = self.emit(jump, growth);
        self.function.loops.last_mut().expect("a loop is open").push(jump);
    }

    fn end_loop(&mut self, depth: usize) {
        let jumps = self.function.loops.pop().expect("a loop is open");
        jumps.into_iter().for_each(|jump| self.land(jump));
        self.forget(depth);
        self.emit(Op::Truncate(depth), 0);
        self.function.depth = depth;
    }

    fn named_function(&mut self, line: u32) -> Result<(), SyntaxError> {
        let (depth, name) = (self.function.depth, self.name()?);
        let (mut target, mut is_method) = (self.variable(name)?, false);
        while !is_method && (self.is(".") || self.is(":")) {
            is_method = self.is(":");
            target = self.field(target)?;
        }
        self.body(is_method, line)?;
        self.assign(target);
        self.truncate(depth);
        Ok(())
    }

    fn local(&mut self, line: u32) -> Result<(), SyntaxError> {
        if self.takes("function")? {
            let (slot, name) = (self.function.depth, self.name()?);
            self.emit(Op::Nil, 1);
            self.declare(name)?;
            self.body(false, line)?;
            self.emit(Op::SetLocal(slot), -1);
            return Ok(());
        }
        let names = self.names()?;
        match self.takes("=")? {
            true => self.values(names.len())?,
            false => names.iter().for_each(|_| _ = self.emit(Op::Nil, 1)),
        }
        names.into_iter().try_for_each(|name| self.declare(name))
    }

    fn results(&mut self) -> Result<(), SyntaxError> {
        let slot = self.function.depth;
        if !self.is_at_block_end() && !self.is(";") {
            self.all_values()?;
            if let Some(last) = self.function.prototype.code.last_mut()
                && matches!(*last, Op::Call(callee, Wanted::All) if callee == slot)
            {
                *last = Op::TailCall(slot);
            }
        }
        self.emit(Op::Return(slot), 0);
        self.function.depth = slot;
        Ok(())
    }

    fn call_or_assignment(&mut self) -> Result<(), SyntaxError> {
        let (depth, mut target) = (self.function.depth, self.suffixed()?);
        if matches!(target.place, Place::Open) {
            self.want(exactly(0));
            return Ok(());
        }
        let mut targets = Vec::new();
        loop {
            if matches!(target.place, Place::Open | Place::Stack) {
                return Err(self.lexer.error("syntax error"));
            }
            targets.push(target);
            if !self.takes(",")? {
                break;
            }
            target = self.suffixed()?;
        }
        self.expect("=")?;
        self.values(targets.len())?;
        targets.into_iter().rev().for_each(|target| self.assign(target));
        self.truncate(depth);
        Ok(())
    }

    /// Gives the next slot a name.
    fn declare(&mut self, name: &'s [u8]) -> Result<(), SyntaxError> {
        let slot = self.function.locals.len();
        if slot == LOCALS_MAX {
            return Err(self.lexer.error("function has more than 200 local variables"));
        }
        self.variables.entry(name).or_default().push((self.outer.len(), slot));
        self.function.locals.push(name);
        Ok(())
    }

    /// Ends the scope of the variables from this slot on.
    fn forget(&mut self, slot: usize) {
        for name in self.function.locals.drain(slot..) {
            self.variables.entry(name).or_default().pop();
        }
    }

    fn variable(&mut self, name: &'s [u8]) -> Result<Expression, SyntaxError> {
        let (kind, place) = match self.variables.get(name).and_then(|all| all.last()).copied() {
            None => ("global", Place::Global(self.string(name))),
            Some((level, slot)) if level == self.outer.len() => ("local", Place::Local(slot)),
            Some((level, slot)) => ("upvalue", Place::Upvalue(self.capture(level, slot)?)),
        };
        Ok(Expression { place, name: Some(Name { kind, text: name.into() }) })
    }

    /// Hands a variable of an outer function down to this one; gives the number of the upvalue.
    fn capture(&mut self, level: usize, slot: usize) -> Result<usize, SyntaxError> {
        let (mut capture, mut place) = (Capture::Local(slot), 0);
        for function in self.outer[level + 1..].iter_mut().chain([&mut self.function]) {
            let captures = &mut function.prototype.captures;
            place = captures.iter().position(|it| *it == capture).unwrap_or(captures.len());
            if place == UPVALUES_MAX {
                return Err(self.lexer.error("function has more than 60 upvalues"));
            } else if place == captures.len() {
                captures.push(capture);
            }
            capture = Capture::Upvalue(place);
        }
        Ok(place)
    }

    fn string(&mut self, bytes: &[u8]) -> usize {
        *self.string_places.entry(bytes.to_vec()).or_insert_with(|| {
            self.strings.push(Text::new(bytes));
            self.strings.len() - 1
        })
    }

    /// Adds an instruction by which the stack grows so much; gives its place.
    fn emit(&mut self, op: Op, growth: isize) -> usize {
        let Function { prototype, depth, .. } = &mut self.function;
        *depth = depth.checked_add_signed(growth).expect("operands are on the stack");
        prototype.code.push(op);
        prototype.lines.push(self.lexer.last_line);
        prototype.code.len() - 1
    }

    /// The same for one whose operands may come from variables.
    fn emit_on(&mut self, op: Op, growth: isize, names: impl IntoIterator<Item = Option<Name>>) {
        let place = self.emit(op, growth);
        let named = names.into_iter().enumerate().filter_map(|(at, it)| Some((place, at, it?)));
        self.function.prototype.names.extend(named);
    }

    fn truncate(&mut self, depth: usize) {
        if self.function.depth > depth {
            self.emit(Op::Truncate(depth), 0);
            self.function.depth = depth;
        }
    }

    /// Has a jump go to the next instruction.
    fn land(&mut self, jump: usize) {
        let code = &mut self.function.prototype.code;
        let here = code.len();
        let (Op::Jump(_, to) | Op::Count(_, to) | Op::Iterate(_, to)) = &mut code[jump] else {
            unreachable!("only jumps land")
        };
        *to = here;
    }

    fn enter(&mut self) -> Result<(), SyntaxError> {
        self.nesting += 1;
        match self.nesting > NESTING_MAX {
            true => Err(self.lexer.error("chunk has too many syntax levels")),
            false => Ok(()),
        }
    }

    fn is(&self, symbol: &str) -> bool {
        matches!(self.lexer.token, Token::Symbol(it) if it == symbol)
    }

    fn is_at_block_end(&self) -> bool {
        matches!(self.lexer.token, Token::End | Token::Symbol("end" | "else" | "elseif" | "until"))
    }

    fn takes(&mut self, symbol: &str) -> Result<bool, SyntaxError> {
        if self.is(symbol) { self.lexer.advance().map(|_| true) } else { Ok(false) }
    }

    fn expect(&mut self, symbol: &str) -> Result<(), SyntaxError> {
        self.close(symbol, "", self.lexer.line)
    }

    /// Expects the end of what was opened in a line.
    fn close(&mut self, symbol: &str, opened: &str, line: u32) -> Result<(), SyntaxError> {
        let text = match self.takes(symbol)? {
            true => return Ok(()),
            false if line == self.lexer.line => format!("'{symbol}' expected"),
            false => format!("'{symbol}' expected (to close '{opened}' at line {line})"),
        };
        Err(self.lexer.error(&text))
    }

    fn name(&mut self) -> Result<&'s [u8], SyntaxError> {
        let Token::Name(name) = self.lexer.token else {
            return Err(self.lexer.error("'<name>' expected"));
        };
        self.lexer.advance()?;
        Ok(name)
    }

    fn names(&mut self) -> Result<Vec<&'s [u8]>, SyntaxError> {
        let mut names = vec![self.name()?];
        while self.takes(",")? {
            names.push(self.name()?);
        }
        Ok(names)
    }
}

fn exactly(count: usize) -> Wanted {
    Wanted::Exactly(u32::try_from(count).expect("a source has fewer names than bytes"))
}

/// The limits of Lua 5.1.
const LOCALS_MAX: usize = 200;
const UPVALUES_MAX: usize = 60;
const NESTING_MAX: usize = 200;
