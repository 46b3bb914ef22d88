//! A plan for people: the text of FT.EXPLAIN, and the clauses of FT.PROFILE. Both use the words of Redis.

use std::borrow::Cow;
use std::ops::Bound;

use super::matching::Matcher;
use super::plan::{Form, Node, Operator, TEXT, Word, Words};
use crate::error::Result;
use crate::profile::ProfiledClause;
use crate::query::{Circle, Clause, PatternKind, Proximity, Query, Tag, Vector};
use crate::value::number_text;

fn lossy(text: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(text)
}

impl Matcher<'_, '_> {
    /// The reply of FT.EXPLAIN.
    pub(super) fn explain(&mut self, query: &Query<'_>, root: Option<&Node<'_>>) -> Result<String> {
        let has_filter = !matches!(query.filter, Clause::All) || self.matching.keys.is_some();
        let (mut out, depth) = (String::new(), usize::from(query.nearest.is_some()));
        if let Some(keys) = self.matching.keys {
            self.line(depth, "INTERSECT {", &mut out)?;
            self.line(
                depth + 1,
                &format!("IDS {{{}}}", lossy(&keys.join(&b','))),
                &mut out,
            )?;
        }
        let inner = depth + usize::from(self.matching.keys.is_some());
        match root {
            Some(root) => self.explain_node(root, inner, &mut out)?,
            None => self.line(inner, "<empty>", &mut out)?,
        }
        if inner > depth {
            self.line(depth, "}", &mut out)?;
        }
        let Some(nearest) = &query.nearest else {
            return Ok(out);
        };
        self.field(&nearest.field, "VECTOR")?;
        let filter = if has_filter {
            format!("\n{out}}} => {{")
        } else {
            String::new()
        };
        let vector = of_vector(&query.vector, &nearest.field.text, Some(&nearest.yields));
        Ok(format!(
            "VECTOR {{{filter}K={} nearest vectors to {vector}}}\n",
            nearest.count
        ))
    }

    fn line(&mut self, depth: usize, text: &str, out: &mut String) -> Result {
        self.meter.hold(4 * (2 * depth + text.len()))?;
        out.extend(std::iter::repeat_n("  ", depth).chain([text, "\n"]));
        Ok(())
    }

    fn explain_node(&mut self, node: &Node<'_>, depth: usize, out: &mut String) -> Result {
        let index = self.index;
        let name = |field| lossy(&index.field(field).name);
        let scope = match node.scope.as_deref() {
            None => String::new(),
            Some([]) => "@NULL:".to_owned(),
            Some(fields) => format!(
                "@{}:",
                Vec::from_iter(fields.iter().copied().map(name)).join("|")
            ),
        };
        let head = match node.operator {
            Operator::All => "<WILDCARD>".to_owned(),
            Operator::And => "INTERSECT {".to_owned(),
            Operator::Phrase => "EXACT {".to_owned(),
            Operator::Or if node.children.is_empty() => "<empty>".to_owned(),
            Operator::Or => "UNION {".to_owned(),
            Operator::Tags(field, _) => format!("TAG:@{} {{", name(field)),
            Operator::Not => "NOT{".to_owned(),
            Operator::Optional => "OPTIONAL{".to_owned(),
            Operator::Word => of_word(&self.words.all[node.words.start]),
            Operator::Test(field, clause) => of_test(&name(field), clause),
        };
        if node.children.is_empty() {
            let is_plain = matches!(node.operator, Operator::Word) && !head.ends_with('}');
            return self.line(
                depth,
                &(scope + &head + &attributes(node, if is_plain { "" } else { " " })),
                out,
            );
        }
        self.line(depth, &(scope + &head), out)?;
        for (nth, child) in node.children.iter().enumerate() {
            let written = match node.operator {
                Operator::Tags(_, tags) => written_words(&tags[nth]),
                _ => None,
            };
            match written.as_deref() {
                None => self.explain_node(child, depth + 1, out)?,
                Some([word]) => self.line(depth + 1, &lossy(word), out)?,
                Some(words) => {
                    self.line(depth + 1, "INTERSECT {", out)?;
                    words
                        .iter()
                        .try_for_each(|it| self.line(depth + 2, &lossy(it), out))?;
                    self.line(depth + 1, "}", out)?;
                }
            }
        }
        self.line(depth, &format!("}}{}", attributes(node, " ")), out)
    }
}

/// The words of a tag without quotes or parameters, with their backslashes.
fn written_words<'q>(tag: &Tag<'q>) -> Option<Vec<&'q [u8]>> {
    let mut is_escaped = false;
    let words = tag.written.split(|byte| {
        let ends_word = !is_escaped && byte.is_ascii_whitespace();
        is_escaped = !is_escaped && *byte == b'\\';
        ends_word
    });
    let words = Vec::from_iter(words.filter(|it| !it.is_empty()));
    (tag.pattern.kind.is_whole()
        && words
            .iter()
            .all(|it| !b"\"'$".contains(&it[0]) || *it == b"\"\""))
    .then_some(words)
}

fn attributes(node: &Node<'_>, margin: &str) -> String {
    let all = [
        (node.weight != 1.0).then(|| format!("$weight: {};", number_text(node.weight))),
        node.proximity.slop.map(|it| format!("$slop: {it};")),
        (node.proximity != Proximity::default())
            .then(|| format!("$inorder: {};", node.proximity.is_ordered)),
    ];
    match Vec::from_iter(all.into_iter().flatten()).join(" ") {
        none if none.is_empty() => none,
        some => format!(" => {{{margin}{some}{margin}}}"),
    }
}

fn of_word(word: &Word) -> String {
    let text = lossy(&word.text);
    match word.form {
        Form::Given(PatternKind::Prefix) => format!("PREFIX{{{text}*}}"),
        Form::Given(PatternKind::Suffix) => format!("SUFFIX{{*{text}}}"),
        Form::Given(PatternKind::Infix) => format!("INFIX{{*{text}*}}"),
        Form::Given(PatternKind::Wildcard) => format!("WILDCARD{{{text}}}"),
        Form::Given(PatternKind::Fuzzy(_)) => format!("FUZZY{{{text}}}"),
        Form::Given(_) if text.is_empty() => "\"\"".to_owned(),
        Form::Given(_) => text.into_owned(),
        _ => format!("{text}(expanded)"),
    }
}

fn of_test(field: &str, clause: &Clause<'_>) -> String {
    match clause {
        Clause::Range(_, least, most) => {
            let [(least, above), (most, below)] = [least, most].map(|bound| match *bound {
                Bound::Included(number) => (number, "<="),
                Bound::Excluded(number) => (number, "<"),
                Bound::Unbounded => unreachable!("an open range ends at infinity"),
            });
            format!("NUMERIC {{{least:.6} {above} @{field} {below} {most:.6}}}")
        }
        Clause::Radius(
            _,
            Circle {
                centre,
                radius,
                unit,
            },
        ) => {
            format!(
                "GEO {field}:{{{:.6},{:.6} --> {radius:.6} {}}}",
                centre.longitude, centre.latitude, unit.0
            )
        }
        Clause::VectorRange {
            radius,
            vector,
            yields,
            ..
        } => {
            let vector = of_vector(vector, field.as_bytes(), yields.as_deref());
            format!(
                "VECTOR {{Vectors that are within {} distance radius from {vector}}}",
                number_text(*radius)
            )
        }
        Clause::Shape(_, relation, text) => {
            format!("GEOSHAPE{{{} {}}}", *relation as u8, lossy(text))
        }
        _ => format!("ISMISSING{{{field}}}"),
    }
}

fn of_vector(vector: &Vector<'_>, field: &[u8], yields: Option<&[u8]>) -> String {
    let yields = yields
        .map(|it| format!(", yields distance as `{}`", lossy(it)))
        .unwrap_or_default();
    format!(
        "`${}` in vector index associated with field @{}{}{yields}",
        lossy(vector.parameter),
        lossy(field),
        vector.options
    )
}

/// Adds a clause that has run, and then those inside it. Forms of a word that no document has are left out.
pub(super) fn profile(node: &Node<'_>, words: &Words, out: &mut Vec<ProfiledClause>) {
    let word = |node: &Node<'_>| {
        matches!(node.operator, Operator::Word).then(|| &words.all[node.words.start])
    };
    let is_shown = |it: &&Node<'_>| {
        it.matches > 0 || word(it).is_none_or(|it| matches!(it.form, Form::Given(_)))
    };
    let children = Vec::from_iter(node.children.iter().filter(is_shown));
    let (kind, term) = match (node.operator, &children[..]) {
        (Operator::Or | Operator::Tags(..) | Operator::Phrase, [only]) => {
            return profile(only, words, out);
        }
        (Operator::All, _) => ("WILDCARD", None),
        (Operator::And | Operator::Phrase, _) => ("INTERSECT", None),
        (Operator::Or | Operator::Tags(..), _) => ("UNION", None),
        (Operator::Not, _) => ("NOT", None),
        (Operator::Optional, _) => ("OPTIONAL", None),
        (Operator::Word, _) => (
            if word(node).is_some_and(|it| it.column == TEXT) {
                "TEXT"
            } else {
                "TAG"
            },
            word(node).map(of_word),
        ),
        (Operator::Test(_, clause), _) => {
            let (kind, field) = match clause {
                Clause::Range(field, ..) => ("NUMERIC", field),
                Clause::Radius(field, _) => ("GEO", field),
                Clause::VectorRange { field, .. } => ("VECTOR", field),
                Clause::Shape(field, ..) => ("GEO-SHAPE", field),
                Clause::Missing(field) => ("MISSING", field),
                _ => unreachable!("no other clause is a test"),
            };
            (kind, Some(lossy(&field.text).into_owned()))
        }
    };
    out.push(ProfiledClause {
        kind: kind.to_owned(),
        term,
        matches: node.matches,
        children: children.len() as u32,
    });
    children.into_iter().for_each(|it| profile(it, words, out));
}
