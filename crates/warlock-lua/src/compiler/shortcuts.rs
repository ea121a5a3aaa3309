//! Finds the sequences of instructions that have a [`Shortcut`].

use crate::code::{Arithmetic, Condition, Op, Operand, Outcome, Prototype, Shortcut};

/// Replaces the first instruction of each such sequence. The others stay, because jumps may lead
/// to them, and because they run if the shortcut does not apply.
pub(super) fn add(prototype: &mut Prototype) {
    let Prototype { code, shortcuts, .. } = prototype;
    let mut place = 0;
    while place < code.len() {
        let Some(shortcut) = find(&code[place..]) else {
            if let [Op::Truncate(depth), Op::Jump(Condition::Always, to), ..] = code[place..]
                && matches!(code.get(to), Some(Op::Count(slot, _)) if slot + 3 == depth)
            {
                code[place] = Op::Repeat(depth, to);
            }
            place += 1;
            continue;
        };
        code[place] = Op::Shortcut(shortcuts.len());
        place += shortcut.length;
        shortcuts.push(shortcut);
    }
}

fn find(code: &[Op]) -> Option<Shortcut> {
    let operand = |place: usize| match code[place..] {
        [Op::GetLocal(slot), ..] => Some(Operand::Local(slot)),
        [Op::Number(number), ..] => Some(Operand::Number(number)),
        _ => None,
    };
    let (operands, taken) = match (operand(0), operand(1)) {
        (Some(first), Some(second)) => ([first, second], 0),
        (Some(second), None) => ([Operand::Stack(1), second], 1),
        (None, _) => ([Operand::Stack(2), Operand::Stack(1)], 2),
    };
    let (outcome, length) = match code[2 - taken..] {
        [Op::Arithmetic(Arithmetic::Negate | Arithmetic::Power), ..] => return None,
        [Op::Arithmetic(operation), Op::SetLocal(slot), ..] => (Outcome::Set(operation, slot), 2),
        [Op::Arithmetic(operation), ..] if taken < 2 => (Outcome::Push(operation), 1),
        [Op::Compare(comparison), Op::Jump(Condition::Unless, to), ..] => {
            (Outcome::JumpUnless(comparison, to), 2)
        }
        _ => return None,
    };
    Some(Shortcut { operands, taken, outcome, length: 2 - taken + length, replaced: code[0] })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{
        Allowance, Arguments, Chunk, Edition, Fault, Host, HostLibrary, Interpreter, Value, Vm,
        compile,
    };

    struct NoFunctions;

    impl Host for NoFunctions {
        fn call(&mut self, _: usize, _: &mut Vm<'_>, _: Arguments) -> Result<(), Fault> {
            unreachable!("it exports nothing")
        }

        fn roots(&self, _: &mut Vec<Value>) {}

        fn seed(&mut self) -> u64 {
            1
        }
    }

    fn without_shortcuts(mut chunk: Chunk) -> Chunk {
        for Prototype { code, shortcuts, .. } in &mut chunk.prototypes {
            for op in code {
                if let Op::Shortcut(number) = *op {
                    *op = shortcuts[number].replaced;
                } else if let Op::Repeat(depth, _) = *op {
                    *op = Op::Truncate(depth);
                }
            }
        }
        chunk
    }

    /// The result, the line in which the run has stopped, and the fuel that is left.
    fn run(state: &mut Interpreter, chunk: &Arc<Chunk>, fuel: u64) -> (String, u64) {
        let mut host = NoFunctions;
        let mut vm = Vm::new(state, Allowance { fuel, memory: 1 << 20 }, &mut host);
        let result = vm.load(chunk).and_then(|main| vm.call(main, &[]));
        (format!("{result:?} {:?}", vm.place()), vm.heap.fuel())
    }

    #[test]
    fn shortcuts_change_neither_results_nor_fuel() {
        let (fields, restricted, edition) = (Vec::new(), Vec::new(), Edition::default());
        let mut state = Interpreter::new(&HostLibrary { names: &[], fields, restricted, edition });
        for source in [
            "local s = 0 for i = 1, 9 do s = s + i * 2 - s % 4 / i end return s",
            "local s = 0 for i = 9, 1, -2 do if i <= 3 then break end s = -s + i ^ 2 end return s",
            "local i, n = 0, 0/0 while i < 5 do i = i + 1 if n ~= n then i = i + .5 end end \
             if n >= i or n == n then return 0 end return i",
            "local s, t = '1', 0 for i = 1, 3 do t = s + i t = t * s if s > '0' then t = 1 - t end \
             end return t",
            "local s = 1 for i = 1, 3 do local f = function() s = s + i end f() s = i * 2 + s end \
             return s",
            "local a, b = nil, 3 b = (a or 2) + b b = b - (b and 7 or a) return b",
            "local t = setmetatable({}, {__add = function(_, b) return b * 2 end}) local n = 4 \
             n = t + n return n",
            "local a, b = 1, {} a = a + 1 if a < b then return 1 end",
        ] {
            let source = source.replace(' ', "\n").replace("\n(", " (");
            let [quick, plain] = [(); 2].map(|()| compile("test", source.as_bytes()).unwrap());
            assert!(quick.prototypes.iter().any(|it| !it.shortcuts.is_empty()), "{source}");
            let (quick, plain) = (Arc::new(quick), Arc::new(without_shortcuts(plain)));
            assert!(run(&mut state, &quick, 500).1 > 0, "{source}");
            for fuel in 0..500 {
                let expected = run(&mut state, &plain, fuel);
                assert_eq!(run(&mut state, &quick, fuel), expected, "{fuel} for {source}");
            }
        }
    }
}
