//! The second half of the reply of FT.PROFILE. Each Region is one of its `Shards`.

use std::slice::Iter;
use std::time::Instant;

use resp::Writer;
use search::{Profile, ProfiledClause};

pub(super) fn write(profiles: &[Profile], began: Instant, out: &mut Writer<'_>) {
    let total_ms = began.elapsed().as_secs_f64() * 1000.0;
    out.map(2);
    out.field("Shards").array(profiles.len());
    for profile in profiles {
        out.map(4);
        out.field("Total profile time").double(total_ms);
        out.field("Warning").array(1);
        out.simple("None");
        out.field("Iterators profile");
        write_clause(&mut profile.clauses.iter(), out);
        let steps = [
            ("Index", profile.matches),
            ("Scorer", profile.scored),
            ("Loader", profile.rows),
        ];
        out.field("Result processors profile").array(steps.len());
        for (name, count) in steps {
            out.map(2);
            out.field("Type").simple(name);
            out.field("Results processed").integer(count as i64);
        }
    }
    out.field("Coordinator").map(0);
}

/// Writes the next clause, with those inside it.
fn write_clause(clauses: &mut Iter<'_, ProfiledClause>, out: &mut Writer<'_>) {
    let empty = ProfiledClause {
        kind: "EMPTY".to_owned(),
        ..ProfiledClause::default()
    };
    let clause = clauses.next().unwrap_or(&empty);
    out.map(2 + usize::from(clause.term.is_some()) + usize::from(clause.children > 0));
    out.field("Type").bulk(clause.kind.as_bytes());
    if let Some(term) = &clause.term {
        out.field("Term").bulk(term.as_bytes());
    }
    out.field("Number of reading operations")
        .integer(clause.matches as i64);
    match clause.children {
        0 => {}
        1 => out.simple("Child iterator"),
        count => out.field("Child iterators").array(count as usize),
    }
    (0..clause.children).for_each(|_| write_clause(clauses, out));
}
