//! Decides from its text whether a script uses only the keys that it declares.
//!
//! A script that leaves its slot in an entry is undone and runs again, which wastes that entry. So without a hash tag it gets an entry of
//! its own only if each of its calls has a literal command, and takes its keys from `KEYS`. In doubt the answer is no.
//!
//! The check knows no scopes: a name counts as a key only if every assignment to that name gives it a key.

use std::collections::{BTreeMap, BTreeSet};

use super::tokens::{self, Token};
use crate::spread::Spread;
use crate::table::{Lookup, data_commands};

use Token::{Literal, Name, Sign};

/// With these, a script can run code or change names that its text does not show.
const REFLECTION: [&[u8]; 5] = [b"_G", b"getfenv", b"setfenv", b"load", b"loadstring"];

/// The check reads no longer text. Such scripts nearly always make their own keys.
const MOST_BYTES: usize = 256 << 10;

/// The most tokens of an expression that are looked at, so that nested calls take no quadratic time.
const MOST_EXPRESSION_TOKENS: usize = 1024;

/// What a name or an expression is known to be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Value {
    /// The table of declared keys.
    Keys,
    /// One declared key.
    Key,
    /// `redis.call` or `redis.pcall`.
    Call,
    Other,
}

struct Script<'s> {
    tokens: Vec<Token<'s>>,
    names: BTreeMap<&'s [u8], Value>,
}

/// Whether a script, or every function of a library, uses only its declared keys.
pub fn keeps_to_declared_keys(source: &[u8], is_library: bool) -> bool {
    if source.len() > MOST_BYTES {
        return false;
    }
    let mut script = Script {
        tokens: tokens::of(source),
        names: BTreeMap::new(),
    };
    script.find_key_tables(is_library);
    script.find_aliases();
    (0..script.tokens.len()).all(|at| script.is_harmless(at))
}

impl<'s> Script<'s> {
    fn from(&self, at: usize) -> &[Token<'s>] {
        let rest = self.tokens.get(at..).unwrap_or_default();
        &rest[..rest.len().min(MOST_EXPRESSION_TOKENS)]
    }

    /// The variable at `at`. `None` for a field, and for any other token.
    fn variable(&self, at: usize) -> Option<&'s [u8]> {
        match self.tokens[..=at] {
            [.., Sign(b"." | b":"), _] => None,
            [.., Name(name)] => Some(name),
            _ => None,
        }
    }

    fn variables(&self) -> impl Iterator<Item = (usize, &'s [u8])> {
        (0..self.tokens.len()).filter_map(|at| Some((at, self.variable(at)?)))
    }

    /// Finds the names that are the table of keys wherever they appear: `KEYS`, or the first parameter of a library's callbacks.
    fn find_key_tables(&mut self, is_library: bool) {
        // A name of the script may hide a function of Lua. A function that is not only registered may get any table.
        let (mut assigned, mut used) = (BTreeSet::new(), BTreeSet::new());
        for (at, name) in self.variables() {
            match self.assigned_at(at) {
                Some(_) if self.from(at + 1).starts_with(&[Sign(b"="), Name(name)]) => {}
                Some(_) => drop(assigned.insert(name)),
                None if is_before_callback(&self.tokens[..at]) => {}
                None => drop(used.insert(name)),
            }
        }
        let (mut candidates, mut spoiled) = (Vec::new(), BTreeSet::new());
        candidates.extend((!is_library).then_some(&b"KEYS"[..]));
        for (at, name) in self.variables() {
            match (&self.tokens[..at], self.from(at + 1)) {
                ([before @ .., Name(b"function"), Sign(b"(")], _)
                    if is_library && is_before_callback(before) =>
                {
                    candidates.push(name)
                }
                (
                    [.., Name(b"function"), Name(of), Sign(b"(")]
                    | [
                        ..,
                        Name(b"local"),
                        Name(of),
                        Sign(b"="),
                        Name(b"function"),
                        Sign(b"("),
                    ],
                    _,
                ) if is_library && !used.contains(of) => candidates.push(name),
                ([.., Sign(b"#")], _) | ([.., Name(b"return")], []) => {}
                (
                    [
                        ..,
                        Name(b"in"),
                        Name(of @ (b"ipairs" | b"pairs")),
                        Sign(b"("),
                    ]
                    | [.., Name(of @ b"unpack"), Sign(b"(")],
                    _,
                ) if !assigned.contains(of) => {}
                (_, index @ [Sign(b"["), ..]) if !is_assigned(index) => {}
                _ => drop(spoiled.insert(name)),
            }
        }
        candidates.retain(|name| !spoiled.contains(name));
        self.names = candidates
            .into_iter()
            .map(|name| (name, Value::Keys))
            .collect();
    }

    /// Finds the names that only ever get a key, or only `redis.call`.
    fn find_aliases(&mut self) {
        let mut aliases = BTreeMap::new();
        for (at, name) in self.variables() {
            if let Some(value) = self.assigned_at(at) {
                let known = aliases.entry(name).or_insert(value);
                *known = if *known == value { value } else { Value::Other };
            }
        }
        aliases.retain(|_, value| matches!(value, Value::Key | Value::Call));
        self.names.extend(aliases);
    }

    /// The value that the variable at `at` gets there. `None` if it is only read.
    fn assigned_at(&self, at: usize) -> Option<Value> {
        let (mut before, mut after, mut nth) = (&self.tokens[..at], self.from(at + 1), 0);
        while let [rest @ .., Name(_), Sign(b",")] = before
            && nth < MOST_EXPRESSION_TOKENS
        {
            (before, nth) = (rest, nth + 1);
        }
        while let [Sign(b","), Name(_), rest @ ..] = after {
            after = rest;
        }
        match (before, after) {
            ([.., Name(b"function")], _) => Some(Value::Other),
            ([.., Sign(b"(")], [Sign(b")" | b","), ..]) if is_definition(before) => {
                Some(Value::Other)
            }
            (
                [.., Name(b"for")],
                [
                    Name(b"in"),
                    Name(b"ipairs" | b"pairs"),
                    Sign(b"("),
                    table,
                    Sign(b")"),
                    ..,
                ],
            ) if nth == 1 && self.value(&[*table]) == Value::Keys => Some(Value::Key),
            ([.., Name(b"for") | Sign(b"," | b"{" | b".")], [Name(b"in") | Sign(b"="), ..]) => {
                Some(Value::Other)
            }
            (_, [Sign(b"="), values @ ..]) => Some(
                expressions(values)
                    .nth(nth)
                    .map_or(Value::Other, |it| self.value(it)),
            ),
            _ if self.from(at + 1).starts_with(&[Sign(b",")]) && is_assigned(after) => {
                Some(Value::Other)
            }
            _ => None,
        }
    }

    fn value(&self, expression: &[Token<'_>]) -> Value {
        let of = |name: &[u8]| self.names.get(name).copied().unwrap_or(Value::Other);
        match expression {
            [Name(name)] => of(name),
            [
                Name(b"redis" | b"server"),
                Sign(b"."),
                Name(b"call" | b"pcall"),
            ] => Value::Call,
            [Name(name), index @ ..]
                if of(name) == Value::Keys
                    && index[0] == Sign(b"[")
                    && after_brackets(index).is_empty() =>
            {
                Value::Key
            }
            _ => Value::Other,
        }
    }

    /// False if the token at `at` may lead to a command on another key.
    fn is_harmless(&self, at: usize) -> bool {
        let Some(name) = self.variable(at) else {
            return true;
        };
        let after = match self.from(at) {
            [
                Name(b"redis" | b"server"),
                Sign(b"."),
                Name(b"call" | b"pcall"),
                after @ ..,
            ] => after,
            [Name(b"redis" | b"server"), after @ ..] => return after.starts_with(&[Sign(b".")]),
            [_, after @ ..] if self.names.get(name) == Some(&Value::Call) => after,
            _ => return !REFLECTION.contains(&name),
        };
        match (&self.tokens[..at], after) {
            (_, [Sign(b"("), arguments @ ..]) => self.has_only_declared_keys(arguments),
            (_, [Sign(b"="), ..]) => true,
            ([.., Name(b"local"), alias, Sign(b"=")], _) => self.value(&[*alias]) == Value::Call,
            _ => false,
        }
    }

    /// Whether the call with these arguments has a literal command, and only declared keys.
    fn has_only_declared_keys(&self, arguments: &[Token<'s>]) -> bool {
        let arguments: Vec<_> = expressions(arguments).collect();
        // The tokens end before the call does.
        if arguments.iter().map(|it| it.len() + 1).sum::<usize>() + 4 >= MOST_EXPRESSION_TOKENS {
            return false;
        }
        let literal = |argument: &[Token<'s>]| match *argument {
            [Literal(text)] if !text.contains(&b'\\') => Some(text),
            _ => None,
        };
        let words: Vec<_> = arguments
            .iter()
            .map(|it| literal(it).unwrap_or(b"?"))
            .collect();
        let command = match data_commands().find(&words) {
            Lookup::Found { command, .. } => command,
            Lookup::UnknownSubcommand(_) => return false,
            // TIME, PUBLISH and the like.
            Lookup::Unknown => return words.first().is_some_and(|name| *name != b"?"),
        };
        let (keys, traits) = (command.spec.keys, &command.traits);
        let is_all_keys = |argument: &[Token<'_>]| match argument {
            [Name(b"unpack"), Sign(b"("), table, Sign(b")" | b","), ..] => {
                self.value(&[*table]) == Value::Keys && after_brackets(&argument[1..]).is_empty()
            }
            _ => false,
        };
        let is_key =
            |argument: &[Token<'_>]| self.value(argument) == Value::Key || is_all_keys(argument);
        let positions: Vec<_> = keys.positions(&words).collect();
        // The last argument may stand for several.
        let is_open = arguments
            .last()
            .is_some_and(|it| matches!(it.last(), Some(Sign(b")" | b"..."))) && !is_all_keys(it));
        let has_fixed_keys =
            keys.last >= 0 && keys.counted == 0 && keys.streams == 0 && keys.words.is_none();
        let are_known = match has_fixed_keys {
            true => (keys.last as usize) < arguments.len(),
            false => {
                let may_be_option =
                    |argument: &&[Token<'s>]| literal(argument).is_none() && !is_key(argument);
                let has_count = keys.counted == 0
                    || words
                        .get(keys.counted as usize)
                        .is_some_and(|it| *it != b"?");
                !is_open
                    && has_count
                    && !positions.is_empty()
                    && (keys.words.is_none() || !arguments.iter().any(may_be_option))
            }
        };
        are_known
            && matches!(traits.spread, Spread::OneSlot | Spread::Divided(_))
            && !traits.follows_elements
            && positions
                .into_iter()
                .all(|at| arguments.get(at).is_some_and(|it| is_key(it)))
    }
}

/// Whether tokens that end with a parenthesis end with the head of a function, such as `function a.b(`.
fn is_definition(tokens: &[Token<'_>]) -> bool {
    let is_of_name = |token: &&Token<'_>| matches!(token, Name(_) | Sign(b"." | b":"));
    let mut head = tokens.iter().rev().skip(1).take_while(is_of_name);
    head.any(|token| *token == Name(b"function"))
}

/// Whether these tokens, which follow a name, are the rest of the left side of an assignment.
fn is_assigned(mut after: &[Token<'_>]) -> bool {
    loop {
        after = match after {
            [Sign(b"," | b"." | b":"), Name(_), rest @ ..] | [Sign(b","), rest @ ..] => rest,
            [Sign(b"[" | b"("), ..] => after_brackets(after),
            _ => return after.starts_with(&[Sign(b"=")]),
        }
    }
}

/// Whether the expression after these tokens is the callback of `redis.register_function`.
fn is_before_callback(tokens: &[Token<'_>]) -> bool {
    const REGISTER: Token<'_> = Name(b"register_function");
    let [fields @ .., Name(b"callback"), Sign(b"=")] = tokens else {
        return matches!(tokens, [.., REGISTER, Sign(b"("), _, Sign(b",")]);
    };
    let (fields, mut depth) = (
        &fields[fields.len().saturating_sub(MOST_EXPRESSION_TOKENS)..],
        0,
    );
    let open = fields.iter().rposition(|token| {
        depth += nesting(token);
        depth > 0
    });
    matches!(fields, [.., Sign(b"{" | b",")])
        && open
            .is_some_and(|at| matches!(fields[..at], [.., REGISTER] | [.., REGISTER, Sign(b"(")]))
}

/// The tokens after the bracket that closes the first one. Empty if it is not closed.
fn after_brackets<'t, 's>(tokens: &'t [Token<'s>]) -> &'t [Token<'s>] {
    let mut depth = 0;
    let closes = |token: &Token<'_>| {
        depth += nesting(token);
        depth == 0
    };
    tokens
        .iter()
        .position(closes)
        .map_or(&[], |at| &tokens[at + 1..])
}

fn nesting(token: &Token<'_>) -> i32 {
    match token {
        Sign(b"(" | b"[" | b"{") => 1,
        Sign(b")" | b"]" | b"}") => -1,
        _ => 0,
    }
}

/// The expressions of the list at the start of `tokens`.
fn expressions<'t, 's>(tokens: &'t [Token<'s>]) -> impl Iterator<Item = &'t [Token<'s>]> {
    let mut rest = Some(tokens);
    std::iter::from_fn(move || {
        let (tokens, mut depth, mut is_whole) = (rest?, 0, false);
        let ends = |token: &Token<'_>| {
            let is_operator = matches!(token, Name(b"and" | b"or" | b"not"));
            let is_next_statement = is_whole && matches!(token, Name(_)) && !is_operator;
            let ends = depth == 0 && (is_next_statement || matches!(token, Sign(b"," | b";")));
            depth += nesting(token);
            is_whole = nesting(token) < 0 || !(is_operator || matches!(token, Sign(_)));
            ends || depth < 0
        };
        let (expression, after) =
            tokens.split_at(tokens.iter().position(ends).unwrap_or(tokens.len()));
        rest = after.strip_prefix(&[Sign(b",")]);
        Some(expression)
    })
}

#[cfg(test)]
mod tests {
    use super::keeps_to_declared_keys;

    #[test]
    fn scripts_that_use_only_declared_keys_are_recognised() {
        for script in [
            "return 1",
            "while true do end",
            "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call(\"del\", KEYS[1]) end",
            "local key, limit = KEYS[1], tonumber(ARGV[1]) if redis.call('incr', key) > limit then redis.call('pexpire', key, 5) end",
            "for i = 1, #KEYS do redis.pcall('hset', KEYS[i], unpack(ARGV)) end",
            "for _, key in ipairs(KEYS) do server.call('set', key, ARGV[1] .. 'x', 'px', 100) end",
            "return redis.call('mget', unpack(KEYS))",
            "local call = redis.call local now = call('time') return call('zadd', KEYS[1], now[1], 'a')",
            "redis.call('publish', ARGV[1], 'x') redis.log(redis.LOG_NOTICE, 'x') return {KEYS[1]}",
            "#!lua flags=no-writes\n-- redis.call('get', 'a')\n--[=[ redis.call ]=] return [[redis.call(x)]] .. 'it\\'s redis'",
            "return redis.call('xreadgroup', 'group', ARGV[1], ARGV[2], 'streams', KEYS[1], '>')",
            "return redis.call('zunionstore', KEYS[1], 2, KEYS[2], KEYS[3], 'weights', ARGV[1], 1)",
        ] {
            assert!(keeps_to_declared_keys(script.as_bytes(), false), "{script}");
        }
    }

    #[test]
    fn scripts_that_may_use_undeclared_keys_are_recognised() {
        for script in [
            "return redis.call('get', 'a')",
            "return redis.call('get', ARGV[1])",
            "return redis.call('get', KEYS[1] .. ':a')",
            "return redis.call('get', KEYS[1] or 'a')",
            "return redis.call(ARGV[1], KEYS[1])",
            "return redis.call(unpack(ARGV))",
            "return redis.call('get', unpack(ARGV))",
            "return redis.call('del', KEYS[1], unpack(ARGV))",
            "return redis.call('mset', KEYS[1], unpack(ARGV))",
            "return redis.call('rename', KEYS[1], ARGV[1])",
            "return redis.call('keys', '*')",
            "return redis.call('sort', KEYS[1], 'by', 'w*')",
            "return redis.call('zunionstore', KEYS[1], ARGV[1], 'a', 'b')",
            "return redis.call('georadius', KEYS[1], 0, 0, 1, 'km', ARGV[1], ARGV[2])",
            "return redis.call('\\103et', 'a')",
            "local key = KEYS[1] key = key .. 'a' return redis.call('get', key)",
            "local key = KEYS[1]\n .. 'a' return redis.call('get', key)",
            "local key = KEYS[1] local function f(a, key) return redis.call('get', key) end",
            "local key = KEYS[1] for _, key in ipairs(ARGV) do redis.call('get', key) end",
            "local a, key = KEYS[1], ARGV[1] return redis.call('get', key)",
            "KEYS[1] = 'a' return redis.call('get', KEYS[1])",
            "table.insert(KEYS, 'a') return redis.call('get', KEYS[2])",
            "local KEYS = {'a'} return redis.call('get', KEYS[1])",
            "local r = redis return r.call('get', 'a')",
            "return pcall(redis.call, 'get', 'a')",
            "local call = redis.call return pcall(call, 'get', 'a')",
            "return redis.call'dbsize'",
            "return redis['call']('get', 'a')",
            "return loadstring(ARGV[1])()",
        ] {
            assert!(
                !keeps_to_declared_keys(script.as_bytes(), false),
                "{script}"
            );
        }
    }

    #[test]
    fn a_library_takes_its_keys_from_the_first_parameter_of_its_callbacks() {
        let keeps =
            |body: &str| keeps_to_declared_keys(format!("#!lua name=l\n{body}").as_bytes(), true);
        let function = "local function f(keys, args) return redis.call('get', keys[1]) end";
        assert!(keeps(&format!(
            "{function} redis.register_function('f', f)"
        )));
        assert!(keeps(
            "redis.register_function('f', function(k) return redis.call('get', k[1]) end)"
        ));
        assert!(keeps(&format!(
            "{function} redis.register_function{{function_name = 'f', flags = {{}}, callback = f}}"
        )));
        assert!(!keeps(&format!(
            "{function} redis.register_function('g', function() return f({{'a'}}) end)"
        )));
        assert!(!keeps(
            "redis.register_function('f', function(k, a) return redis.call('get', a[1]) end)"
        ));
    }

    #[test]
    fn no_broken_text_panics() {
        let script = "local a, b = KEYS[1], [==[x]==] --[[c]] redis.call('mset', a, \"\\\"\", unpack(KEYS), f(...))";
        for end in 0..script.len() {
            for start in 0..end {
                keeps_to_declared_keys(&script.as_bytes()[start..end], end % 2 == 0);
            }
        }
    }
}
