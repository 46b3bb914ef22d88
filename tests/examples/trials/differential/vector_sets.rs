//! Vector sets: their templates and arguments, and when two replies say the same.
//!
//! They have keys of their own, because Redis cannot COPY one. Their graphs differ, but these sets are small enough for exact answers.

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use resp::Frame;

use crate::differential::grammar::{Command, Family, has_word};

pub(crate) const FAMILY: Family = (
    "vectorsets",
    &[
        "(TYPE|EXISTS) vkey",
        // Redis does not count the attributes of a VADD with CAS.
        "Redis: VADD VQ vector vname [Q8] [EF 50] (CAS|SETATTR vjson)",
        "Redis: VADD VF vector vname NOQUANT M 20 [SETATTR vjson]",
        "Redis: VADD VB vector vname BIN [SETATTR vjson]",
        "Redis: VADD VR REDUCE 3 vector vname NOQUANT SETATTR vjson",
        "Redis: (VREM|VISMEMBER|VGETATTR) (vkey|vkey|k) vname",
        "Redis: VSETATTR vkey vname vjson",
        "Redis: (VCARD|VDIM|VINFO) (vkey|vkey|k)",
        "Redis: VEMB (vkey vname|(VQ|VB|VF) vname RAW)",
        "Redis: VLINKS vkey vname [WITHSCORES]",
        "Redis: VRANDMEMBER (vkey|k) [(0|2|100|-3)]",
        "Redis: VRANGE (vkey|vkey|k) (-|vbound) vbound [index]",
        "Redis: VSIM (VQ|VF|VR|k) (vector|ELE vname) [WITHSCORES] [WITHATTRIBS] [COUNT index] [EPSILON 0.37] [(TRUTH|NOTHREAD)]",
        "Redis: VSIM vkey vector [WITHSCORES] [EF 200] FILTER vfilter [FILTER-EF 500]",
        "Redis: VSIM (VQ|VR) vector FILTER vfilter",
    ],
);

const KEYS: &str = "VQ VF VB VR";
const CONSTANTS: &str = r#"0 1 2 -3 2.5 1e2 "" "2" "ab" "b" [] [1,"ab",2]"#;

fn one_of(words: &str, random: &mut ChaCha8Rng) -> String {
    (*Vec::from_iter(words.split(' '))
        .choose(random)
        .expect("a word"))
    .to_owned()
}

fn expression(depth: u32, random: &mut ChaCha8Rng) -> String {
    match random.random_range(0..if depth == 0 { 2 } else { 7 }) {
        0 => one_of(".a .a .b .b .c null", random),
        1 => one_of(CONSTANTS, random),
        2 => format!(
            "{}( {} )",
            one_of(" ! not", random),
            expression(depth - 1, random)
        ),
        _ => {
            let operator = one_of("and or && || == != < <= > >= in + - * / % **", random);
            format!(
                "{} {operator} {}",
                expression(depth - 1, random),
                expression(depth - 1, random)
            )
        }
    }
}

/// Draws an argument of a kind that begins with `v`.
pub(crate) fn draw(kind: &str, random: &mut ChaCha8Rng, out: &mut Command) {
    let text = match kind {
        "vkey" => one_of(KEYS, random),
        "vname" => one_of("a ab b c d e é", random),
        "vbound" => one_of("+ + - [a (a [b (d [zz (", random),
        "vfilter" => expression(3, random),
        "vjson" => {
            let a = one_of(CONSTANTS, random);
            let b = one_of(r#"true false null 2 "abc" {"a":1} [[1],null] [{}]"#, random);
            format!(
                r#"{{"b": {b}, "a":{a}{}"#,
                one_of(r#"} ,"c":1} ,broken"#, random)
            )
        }
        "vector" => {
            let numbers = [(); 5].map(|()| random.random_range(-4.0..4.0_f32));
            if random.random() {
                return out.extend([b"FP32".to_vec(), numbers.map(f32::to_le_bytes).concat()]);
            }
            out.extend(["VALUES", "5"].map(Vec::from));
            return out.extend(numbers.map(|it| it.to_string().into_bytes()));
        }
        _ => panic!("{kind} is no kind of argument"),
    };
    out.push(text.into_bytes());
}

/// Whether a spoilt command meets a difference that docs/vector-sets.md lists, makes ties, or has an endless reply.
pub(crate) fn is_avoided(command: &Command) -> bool {
    let is_extreme = |arg: &Vec<u8>| {
        let number = String::from_utf8_lossy(arg).parse::<f64>();
        let has_signed_exponent = arg.windows(2).any(|it| matches!(it, b"e-" | b"e+"));
        arg.is_empty() || has_signed_exponent || number.is_ok_and(|it| it.abs() > 500.0)
    };
    let is_own = |key: &Vec<u8>| KEYS.split(' ').any(|it| it.as_bytes() == key);
    let shrinks_set =
        |pair: &[Vec<u8>]| has_word(&pair[..1], "REDUCE M") && !has_word(&pair[1..], "3 20");
    // With REDUCE the last digits differ, and quantisation would enlarge that.
    let rounds = has_word(command, "REDUCE") && !has_word(command, "NOQUANT");
    let is_short = |pair: &[Vec<u8>]| has_word(&pair[..1], "FP32") && pair[1].len() != 20;
    let is_odd = command.windows(2).any(is_short)
        || !command.get(1).is_some_and(is_own)
        || command.windows(2).any(shrinks_set)
        || rounds;
    command.iter().any(is_extreme) || (has_word(&command[..1], "VADD") && is_odd)
}

/// The strings and numbers of a reply, and its brackets.
fn flatten(reply: &Frame, out: &mut Vec<String>) {
    match reply {
        Frame::Array(items) => {
            out.push(format!("[{}]", items.len()));
            items.iter().for_each(|it| flatten(it, out));
        }
        Frame::Map(pairs) => {
            out.push(format!("{{{}}}", pairs.len()));
            pairs
                .iter()
                .flat_map(|(key, value)| [key, value])
                .for_each(|it| flatten(it, out));
        }
        Frame::Double(number) => out.push(number.to_string()),
        _ => out.push(
            reply
                .as_str()
                .map_or_else(|| format!("{reply:?}"), str::to_owned),
        ),
    }
}

/// Equal but for the last digits, the order of ties, chance, and the graph.
pub(crate) fn same(command: &Command, ours: &Frame, theirs: &Frame) -> bool {
    let name = command[0].to_ascii_uppercase();
    let [ours, theirs] = [ours, theirs].map(|reply| {
        let mut words = Vec::new();
        flatten(reply, &mut words);
        match (&name[..], reply) {
            // Redis names these commands in upper case.
            (_, Frame::Error(_)) => {
                words[0] = words[0]
                    .split("near: ")
                    .take(1)
                    .collect::<String>()
                    .to_lowercase()
            }
            (b"VLINKS", Frame::Array(_)) | (b"VRANDMEMBER", Frame::Bulk(_)) => words.clear(),
            (b"VRANDMEMBER", _) if !has_word(command, "100") => words.truncate(1),
            (b"VRANDMEMBER", _) => words.sort(),
            (b"VSIM", _) if has_word(command, "VB") => words.sort(),
            (b"VINFO", _) => {
                for at in 1..words.len() {
                    if words[at - 1].ends_with("-uid") || words[at - 1] == "max-level" {
                        words[at].clear();
                    }
                }
            }
            _ => {}
        }
        words
    });
    let is_near = |(a, b): (&String, &String)| {
        a == b
            || matches!((a.parse::<f64>(), b.parse::<f64>()), (Ok(a), Ok(b)) if (a - b).abs() < 1e-5)
    };
    ours.len() == theirs.len() && ours.iter().zip(&theirs).all(is_near)
}
