//! Makes code of expressions.

use super::{Compiler, exactly};
use crate::code::{Arithmetic, Comparison, Condition, Name, Op, Wanted};
use crate::lexer::{SyntaxError, Token};

/// An expression of which it is not known yet whether it is read or assigned to.
pub(super) struct Expression {
    pub(super) place: Place,
    pub(super) name: Option<Name>,
}

/// Where the value of an expression is.
pub(super) enum Place {
    /// On top of the stack.
    Stack,
    /// There too, and the last instruction could give any number of values instead.
    Open,
    Local(usize),
    Upvalue(usize),
    Global(usize),
    /// In the object in this slot, which has that name, under the key in the next slot.
    Index(usize, Option<Name>),
}

impl Expression {
    const STACK: Self = Self { place: Place::Stack, name: None };
    const OPEN: Self = Self { place: Place::Open, name: None };
}

impl Compiler<'_> {
    /// One expression, onto the stack; returns the variable that it is.
    pub(super) fn value(&mut self) -> Result<Option<Name>, SyntaxError> {
        self.operand(0)
    }

    /// A list of expressions that is made to have so many values.
    pub(super) fn values(&mut self, count: usize) -> Result<(), SyntaxError> {
        let end = self.function.depth + count;
        if self.list()? {
            self.want(exactly((end + 1).saturating_sub(self.function.depth)));
        }
        while self.function.depth < end {
            self.emit(Op::Nil, 1);
        }
        self.truncate(end);
        Ok(())
    }

    /// A list of expressions with all values of the last one.
    pub(super) fn all_values(&mut self) -> Result<(), SyntaxError> {
        if self.list()? {
            self.want(Wanted::All);
        }
        Ok(())
    }

    /// Has the call or the `...` that was compiled last give another number of values than one.
    pub(super) fn want(&mut self, wanted: Wanted) {
        let Some(Op::Call(_, old) | Op::Varargs(old)) = self.function.prototype.code.last_mut()
        else {
            unreachable!("the expression is open")
        };
        *old = wanted;
        if let Wanted::Exactly(count) = wanted {
            self.function.depth = self.function.depth - 1 + count as usize;
        }
    }

    /// Gives the top of the stack to a variable.
    pub(super) fn assign(&mut self, target: Expression) {
        let (op, object) = match target.place {
            Place::Local(slot) => (Op::SetLocal(slot), None),
            Place::Upvalue(place) => (Op::SetUpvalue(place), None),
            Place::Global(name) => (Op::SetGlobal(name), None),
            Place::Index(slot, object) => (Op::SetIndex(slot), object),
            Place::Stack | Place::Open => unreachable!("the target is a variable"),
        };
        self.emit_on(op, -1, [object]);
    }

    /// A name or a parenthesis, with the indices and calls behind it.
    pub(super) fn suffixed(&mut self) -> Result<Expression, SyntaxError> {
        let line = self.lexer.line;
        let mut expression = if let Token::Name(name) = self.lexer.token {
            self.lexer.advance()?;
            self.variable(name)?
        } else if self.takes("(")? {
            let name = self.value()?;
            self.close(")", "(", line)?;
            Expression { place: Place::Stack, name }
        } else {
            return Err(self.lexer.error("unexpected symbol"));
        };
        loop {
            expression = match () {
                () if self.is(".") => self.field(expression)?,
                () if self.is("[") => self.index(expression)?,
                () if self.is(":") => self.method(expression)?,
                () if self.is("(") || self.is("{") || self.is_at_string() => {
                    let name = self.push(expression);
                    self.call(self.function.depth - 1, name)?
                }
                () => return Ok(expression),
            };
        }
    }

    /// `.name` behind an object.
    pub(super) fn field(&mut self, object: Expression) -> Result<Expression, SyntaxError> {
        let object = self.push(object);
        self.lexer.advance()?;
        let name = self.name()?;
        self.push_string(name);
        let place = Place::Index(self.function.depth - 2, object);
        Ok(Expression { place, name: Some(Name { kind: "field", text: name.into() }) })
    }

    fn index(&mut self, object: Expression) -> Result<Expression, SyntaxError> {
        let object = self.push(object);
        self.expect("[")?;
        let start = self.function.prototype.code.len();
        self.value()?;
        self.expect("]")?;
        let text = match self.function.prototype.code[start..] {
            [Op::String(string)] => &*self.strings[string].bytes,
            _ => b"?",
        };
        let place = Place::Index(self.function.depth - 2, object);
        Ok(Expression { place, name: Some(Name { kind: "field", text: text.into() }) })
    }

    fn method(&mut self, object: Expression) -> Result<Expression, SyntaxError> {
        let object = self.push(object);
        self.expect(":")?;
        let name = self.name()?;
        let string = self.string(name);
        self.emit_on(Op::Method(string), 1, [object]);
        self.call(self.function.depth - 2, Some(Name { kind: "method", text: name.into() }))
    }

    /// The arguments for the function in a slot, and the call.
    fn call(&mut self, slot: usize, name: Option<Name>) -> Result<Expression, SyntaxError> {
        let line = self.lexer.line;
        if self.is("{") || self.is_at_string() {
            self.simple()?;
        } else if !self.is("(") {
            return Err(self.lexer.error("function arguments expected"));
        } else if line != self.lexer.last_line {
            return Err(self.lexer.error("ambiguous syntax (function call x new statement)"));
        } else {
            self.expect("(")?;
            if !self.is(")") {
                self.all_values()?;
            }
            self.close(")", "(", line)?;
        }
        self.emit_on(Op::Call(slot, exactly(1)), 0, [name]);
        *self.function.prototype.lines.last_mut().expect("that of the call") = line;
        self.function.depth = slot + 1;
        Ok(Expression::OPEN)
    }

    /// Expressions with one value each; returns whether the last one could have others.
    fn list(&mut self) -> Result<bool, SyntaxError> {
        loop {
            let is_open = self.element()?;
            if !self.takes(",")? {
                return Ok(is_open);
            }
        }
    }

    fn element(&mut self) -> Result<bool, SyntaxError> {
        let expression = self.expression(0)?;
        let is_open = matches!(expression.place, Place::Open);
        self.push(expression);
        Ok(is_open)
    }

    /// An expression, up to an operator that binds no more strongly than `limit`.
    fn expression(&mut self, limit: u8) -> Result<Expression, SyntaxError> {
        self.enter()?;
        let unary = match () {
            () if self.takes("not")? => Some(Op::Not),
            () if self.takes("#")? => Some(Op::Length),
            () if self.takes("-")? => Some(Op::Arithmetic(Arithmetic::Negate)),
            () => None,
        };
        let mut left = match unary {
            Some(op) => {
                let name = self.operand(UNARY)?;
                self.emit_on(op, 0, [name]);
                Expression::STACK
            }
            None => self.simple()?,
        };
        while let Token::Symbol(symbol) = self.lexer.token
            && let Some((op, strength)) = binary(symbol).filter(|(_, it)| *it > limit)
        {
            let name = self.push(left);
            self.lexer.advance()?;
            self.operation(op, strength, name)?;
            left = Expression::STACK;
        }
        self.nesting -= 1;
        Ok(left)
    }

    /// What stands to the right of an operator, and the operation.
    fn operation(&mut self, op: Op, strength: u8, left: Option<Name>) -> Result<(), SyntaxError> {
        if let Op::Jump(..) = op {
            let jump = self.emit(op, -1);
            self.operand(strength)?;
            self.land(jump);
        } else if let Op::Concat(_) = op {
            let mut names = vec![left, self.operand(strength)?];
            while self.takes("..")? {
                names.push(self.operand(strength)?);
            }
            self.emit_on(Op::Concat(names.len()), 1 - names.len().cast_signed(), names);
        } else {
            // Powers are taken from the right.
            let right = self.operand(strength - u8::from(strength > UNARY))?;
            self.emit_on(op, -1, [left, right]);
        }
        Ok(())
    }

    fn operand(&mut self, limit: u8) -> Result<Option<Name>, SyntaxError> {
        let expression = self.expression(limit)?;
        Ok(self.push(expression))
    }

    fn simple(&mut self) -> Result<Expression, SyntaxError> {
        let line = self.lexer.line;
        let op = match self.lexer.token.clone() {
            Token::Number(number) => Op::Number(number),
            Token::String(string) => Op::String(self.string(&string)),
            Token::Symbol("nil") => Op::Nil,
            Token::Symbol(symbol @ ("true" | "false")) => Op::Boolean(symbol == "true"),
            Token::Symbol("...") if self.function.prototype.has_varargs => Op::Varargs(exactly(1)),
            Token::Symbol("...") => {
                return Err(self.lexer.error("cannot use '...' outside a vararg function"));
            }
            Token::Symbol("{") => return self.table().map(|()| Expression::STACK),
            Token::Symbol("function") => {
                self.lexer.advance()?;
                return self.body(false, line).map(|()| Expression::STACK);
            }
            Token::Symbol(_) | Token::Name(_) | Token::Other | Token::End => {
                return self.suffixed();
            }
        };
        self.lexer.advance()?;
        self.emit(op, 1);
        Ok(if matches!(op, Op::Varargs(_)) { Expression::OPEN } else { Expression::STACK })
    }

    /// Elements wait on the stack, and go into the table some at a time.
    fn table(&mut self) -> Result<(), SyntaxError> {
        const TOGETHER: usize = 50;
        let (slot, line) = (self.function.depth, self.lexer.line);
        self.expect("{")?;
        self.emit(Op::NewTable, 1);
        let (mut appended, mut is_open) = (0, false);
        while !self.is("}") {
            if self.function.depth > slot + TOGETHER {
                self.emit(Op::Append(slot, appended), -TOGETHER.cast_signed());
                appended += TOGETHER;
            }
            is_open = false;
            if self.key()? {
                self.expect("=")?;
                self.value()?;
                self.emit(Op::Insert(slot), -2);
            } else {
                is_open = self.element()?;
            }
            if !self.takes(",")? && !self.takes(";")? {
                break;
            }
        }
        self.close("}", "{", line)?;
        if is_open {
            self.want(Wanted::All);
        }
        if self.function.depth > slot + 1 {
            self.emit(Op::Append(slot, appended), 0);
        }
        self.function.depth = slot + 1;
        Ok(())
    }

    /// The key of an entry in a table; returns whether there is one.
    fn key(&mut self) -> Result<bool, SyntaxError> {
        if self.takes("[")? {
            self.value()?;
            return self.expect("]").map(|()| true);
        }
        let Token::Name(name) = self.lexer.token else { return Ok(false) };
        let mut ahead = self.lexer.clone();
        ahead.advance()?;
        let is_key = ahead.token == Token::Symbol("=");
        if is_key {
            self.lexer = ahead;
            self.push_string(name);
        }
        Ok(is_key)
    }

    /// Brings the value of an expression onto the stack; returns the variable that it is.
    fn push(&mut self, Expression { place, name }: Expression) -> Option<Name> {
        match place {
            Place::Stack | Place::Open => {}
            Place::Local(slot) => _ = self.emit(Op::GetLocal(slot), 1),
            Place::Upvalue(place) => _ = self.emit(Op::GetUpvalue(place), 1),
            Place::Global(name) => _ = self.emit(Op::GetGlobal(name), 1),
            Place::Index(_, object) => self.emit_on(Op::GetIndex, -1, [object]),
        }
        name
    }

    fn push_string(&mut self, bytes: &[u8]) {
        let string = self.string(bytes);
        self.emit(Op::String(string), 1);
    }

    const fn is_at_string(&self) -> bool {
        matches!(self.lexer.token, Token::String(_))
    }
}

/// What an operator between two operands does, and how strongly it binds.
fn binary(symbol: &str) -> Option<(Op, u8)> {
    Some(match symbol {
        "or" => (Op::Jump(Condition::Decides(true), 0), 1),
        "and" => (Op::Jump(Condition::Decides(false), 0), 2),
        "==" => (Op::Compare(Comparison::Equal), 3),
        "~=" => (Op::Compare(Comparison::NotEqual), 3),
        "<" => (Op::Compare(Comparison::Less), 3),
        "<=" => (Op::Compare(Comparison::LessOrEqual), 3),
        ">" => (Op::Compare(Comparison::Greater), 3),
        ">=" => (Op::Compare(Comparison::GreaterOrEqual), 3),
        ".." => (Op::Concat(2), 4),
        "+" => (Op::Arithmetic(Arithmetic::Add), 5),
        "-" => (Op::Arithmetic(Arithmetic::Subtract), 5),
        "*" => (Op::Arithmetic(Arithmetic::Multiply), 6),
        "/" => (Op::Arithmetic(Arithmetic::Divide), 6),
        "%" => (Op::Arithmetic(Arithmetic::Modulo), 6),
        "^" => (Op::Arithmetic(Arithmetic::Power), UNARY + 1),
        _ => return None,
    })
}

/// How strongly `not`, `#` and the sign bind.
const UNARY: u8 = 7;
