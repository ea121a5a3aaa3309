//! Random programs, run by the store and by the Lua of a real Redis side by side.
//!
//! `WARLOCK_PROGRAMS=1000000` compares so many. They are written by a grammar in which a capital
//! letter behind `$` stands for any alternative of its rule.

use std::env;

use warlock_resp::Value;
use warlock_store::conformance::Replica;

use crate::differential::{Draw, Redis};
use crate::oracle::own;

/// Statements, values, numbers, integers, texts, patterns, tables, formats, and names.
const RULES: &[(char, &str)] = &[
    ('B', "$S ¦ $S $S ¦ $S $S $S"),
    (
        'S',
        "see($V) ¦ see($V, $V) ¦ see($V) ¦ see(try(function() return $V end)) ¦ $X = $V ¦ $X, $X = $V, $V \
           ¦ local $X = $V ¦ local $X, $X = $C ¦ see($C) ¦ see($C, 1) ¦ see(($C)) ¦ if $V then $B else $B end \
           ¦ if $V then $S elseif $V then $S end ¦ for i = $I, $I do $X = i $S end \
           ¦ for i = 3, 1, -0.5 do t[#t + 1] = function() return i end $S end ¦ for _, $X in ipairs($L) do $S end \
           ¦ do local n = 0 while n < 3 do n = n + 1 $S if $V then break end end end \
           ¦ repeat local n = 1 $S until n ¦ do $B end ¦ t[#t + 1] = $N ¦ t.k = $V \
           ¦ see(try(function(...) $S return select('#', ...), ... end, $V, $C)) \
           ¦ do local l = $L table.insert(l, $T) table.insert(l, 1, $N) see(table.remove(l, $I), l) end \
           ¦ do local l = {$I, $I, $I, $I, $I} table.sort(l, function(x, y) return x > y end) see(l) end \
           ¦ for x, y in string.gmatch($T, $P) do see(x, y) end \
           ¦ do local c = coroutine.create(function(...) $S see(coroutine.yield(...)) $S end) \
             see((coroutine.resume(c, $V))) see((coroutine.resume(c, $V)), coroutine.status(c)) end",
    ),
    (
        'V',
        "$N ¦ $T ¦ $X ¦ nil ¦ true ¦ false ¦ $L ¦ $C ¦ ($V and $V) ¦ ($V or $V) ¦ not $V ¦ ($V == $V) \
           ¦ $N < $N ¦ $N >= $N ¦ ($X ~= $X) ¦ tonumber($T) ¦ tonumber('1$I', 16) ¦ type($V) ¦ t.k ¦ ($L)[$I] \
           ¦ m.x ¦ (m + $N) ¦ ($T .. m) ¦ -m ¦ m($V) ¦ {k = $V} ¦ ($X + 1) ¦ ($X .. 'x')",
    ),
    (
        'C',
        "string.find($T, $P) ¦ string.find($T, $P, $I) ¦ string.find($T, $T, $I, true) ¦ string.match($T, $P, $I) \
           ¦ string.gsub($T, $P, $T) ¦ string.gsub($T, $P, '<%0%1>', $I) ¦ string.gsub($T, $P, {a = 1, b = false}) \
           ¦ string.gsub($T, $P, string.upper) ¦ string.byte($T, $I, $I) ¦ unpack($L) ¦ unpack($L, $I, $I) \
           ¦ select($I, $V, $V, $V) ¦ math.modf($N) ¦ math.frexp($N) ¦ cjson.decode(cjson.encode($L)) ¦ cjson.decode($J) \
           ¦ cmsgpack.unpack(cmsgpack.pack($L, $N, $T)) ¦ struct.unpack('$F', struct.pack('$F', $I, $I, $T)) \
           ¦ assert($V, $V)",
    ),
    (
        'N',
        "$I ¦ 0.5 ¦ 1e15 ¦ 0.1 ¦ 0xff ¦ 2^53 ¦ 123456.789e-9 ¦ ($N + $N) ¦ ($N - $N * $N) ¦ ($N / $N) ¦ ($N % $N) ¦ $I ^ 2 \
           ¦ - $N ¦ #($T) ¦ #($L) ¦ ('1$I' * 2) ¦ math.floor($N) ¦ math.ceil($N) ¦ math.max($I, $N) ¦ math.abs($N) \
           ¦ math.fmod($N, $N) ¦ math.sqrt($N) ¦ bit.band($I, $I) ¦ bit.bxor($I, 2^31) ¦ bit.lshift($I, $I) \
           ¦ bit.arshift($I, $I) ¦ bit.rol($I, $I) ¦ bit.bswap($I)",
    ),
    ('I', "z ¦ 1 ¦ 1 ¦ 2 ¦ 3 ¦ -1 ¦ -2 ¦ 7"),
    (
        'T',
        "'' ¦ 'a' ¦ 'ab ab' ¦ \"a1-b22 (c(d))\" ¦ ' 12 ' ¦ '0x1F' ¦ '1e2' ¦ [[A\\n]] ¦ '\\0\\200\\t\"/' ¦ 'k=v, x=%1' \
           ¦ ($T .. $T) ¦ ($T .. $I / 3) ¦ string.sub($T, $I, $I) ¦ string.rep($T, $I) ¦ ($T):upper() ¦ ($T):reverse() \
           ¦ string.format('%5d|%-4x|%03o|%+i', $I, 255, 8, $I) ¦ string.format('%q%%', $T) \
           ¦ string.format('%.2f %g %10.3e %#.3g', $I / 7, 1e21 * $I, $I / 9, $I) ¦ string.format('%5.2s%c', 'abc', 65) \
           ¦ table.concat($L, $T) ¦ cjson.encode($L) ¦ cjson.encode({k = $T}) ¦ cmsgpack.pack($L) ¦ bit.tohex($I, $I) \
           ¦ redis.sha1hex($T) ¦ struct.pack('$F', $I, $I, $T)",
    ),
    ('P', "'$Q' ¦ '$Q$Q' ¦ '^$Q$Q' ¦ '$Q$Q$' ¦ '($Q)$Q($Q)' ¦ '($Q)%1' ¦ '()$Q' ¦ '(a'"),
    (
        'Q',
        "a ¦ b* ¦ .- ¦ .? ¦ %d+ ¦ %a+ ¦ %S ¦ [a-c1]+ ¦ [^%s,]* ¦ %b() ¦ %f[%w] ¦ %p ¦ %z ¦ []-] ¦ [a ¦ %w-",
    ),
    (
        'L',
        "{} ¦ {$I} ¦ {$T, $I, $T} ¦ {$I / 4, $L} ¦ {1, 2, 3; 4,} ¦ {string.byte($T, 1, -1)} ¦ {true, 300 * $I, 2^33 * $I}",
    ),
    ('F', ">Hbs ¦ <i2I4c1 ¦ !4bis ¦ <dBs ¦ >fxlc0"),
    (
        'J',
        "'[1, null, {\"a\": -2.5e1}]' ¦ '\"\\\\u00e9\\\\ud83d\\\\ude00\"' ¦ '{\"a\":}' ¦ '[1,]' ¦ ' true ' ¦ $T",
    ),
    ('X', "a ¦ b ¦ c"),
];

/// Notes values as text. Of an error it only notes that there is one: their words change.
const PRELUDE: &str = "local out, a, b, c, t, z = {}, 1, 'b', nil, {}, 0
local function text(v, depth)
  if v ~= v then return 'nan' elseif type(v) == 'number' then return string.format('%.17g', v + 0.0):gsub('^-0$', '0') end
  if type(v) == 'string' then return '<' .. v .. '>' end
  if type(v) ~= 'table' or depth > 3 then return type(v) == 'boolean' and tostring(v) or type(v) end
  local all = {}
  for k, e in pairs(v) do all[#all + 1] = text(k, 9) .. '=' .. text(e, depth + 1) end
  table.sort(all, function(x, y) return redis.sha1hex(x) < redis.sha1hex(y) end)
  return '{' .. table.concat(all, ',') .. '}'
end
local function see(...) for i = 1, select('#', ...) do out[#out + 1] = text((select(i, ...)), 0) end end
local function try(...) return (function(ok, ...) if ok then return ... end return 'error' end)(pcall(...)) end
local function first(_, x) return x end
local m = setmetatable({}, {__index = first, __add = first, __concat = type, __unm = type, __call = first})
";

fn expand(draw: &mut Draw, text: &str, depth: usize, out: &mut String) {
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        let rule = RULES.iter().find(|(name, _)| letter == '$' && letters.peek() == Some(name));
        let Some((_, alternatives)) = rule else {
            out.push(letter);
            continue;
        };
        letters.next();
        let mut alternatives: Vec<&str> = alternatives.split('¦').map(str::trim).collect();
        // The first of each rule leads to an end.
        alternatives.truncate(if depth > 5 { 1 } else { usize::MAX });
        let chosen = draw.one(&alternatives);
        expand(draw, chosen, depth + 1, out);
    }
}

#[test]
fn random_programs_do_what_they_do_in_redis() {
    let wanted: usize = env::var("WARLOCK_PROGRAMS").map_or(10_000, |text| text.parse().unwrap());
    let (redis, mut replica, mut draw) = (Redis::start(), Replica::new(crate::small()), Draw(1));
    let (mut oracle, mut different, mut completed) = (redis.connect(), Vec::new(), 0);
    for _ in 0..wanted {
        let mut program = String::new();
        expand(&mut draw, "$B", 0, &mut program);
        let end = "for _, f in ipairs(t) do see(try(f)) end see(a, b, c) return {ok and 1 or 0, table.concat(out, ' ')}";
        let script = format!("{PRELUDE}local ok = pcall(function() {program} end) {end}");
        let words = ["EVAL", &script, "0"].map(|word| word.as_bytes().to_vec()).to_vec();
        let flush = vec![b"SCRIPT".to_vec(), b"FLUSH".to_vec()];
        let shown = own(&mut replica, &words);
        let mut commands = vec![words];
        commands.extend((draw.below(1000) == 0).then_some(flush));
        match (shown, oracle.pipeline(&commands).remove(0)) {
            (Value::Error(_), Value::Error(_)) => {}
            (Value::Array(one), Value::Array(two)) if one == two => {
                completed += usize::from(one[0] == Value::Integer(1));
            }
            (one, two) => {
                different.push(format!(
                    "{program}\n  here  {}\n  Redis {}",
                    text(&one),
                    text(&two)
                ));
            }
        }
    }
    different.sort_by_key(String::len);
    let count = different.len();
    assert!(count == 0, "{count} differ; the shortest:\n{}", different[..count.min(12)].join("\n"));
    assert!(completed > wanted / 2, "only {completed} programs ran to their end");
}

fn text(value: &Value) -> String {
    match value {
        Value::Array(all) => all.iter().map(text).collect::<Vec<_>>().join(" "),
        Value::Bulk(bytes) => bytes.escape_ascii().to_string(),
        other => format!("{other:?}"),
    }
}
