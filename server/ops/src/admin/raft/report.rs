//! The report of RAFT.SOURCE CHECK and of RAFT.SHARD's DRYRUN: a line for each result, then advice, then the verdict.

use std::fmt;

/// The most names in one line of the report. The others are only counted.
const MAX_LISTED: usize = 20;

/// The severity of a result, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Grade {
    /// The planned change would fail, or clients would fail or lose data after it.
    Obstacle,
    Unchecked,
    /// The change works, but something needs a decision.
    Warning,
    Fine,
}

impl Grade {
    fn name(self) -> &'static str {
        match self {
            Self::Obstacle => "OBSTACLE",
            Self::Unchecked => "unchecked",
            Self::Warning => "warning",
            Self::Fine => "ok",
        }
    }
}

#[derive(Clone, PartialEq)]
struct ReportLine {
    grade: Grade,
    subject: &'static str,
    text: String,
    advice: String,
}

/// The results of one check, in order.
#[derive(Default)]
pub(super) struct CheckReport {
    subject: &'static str,
    lines: Vec<ReportLine>,
}

impl CheckReport {
    /// Merges the reports about several named servers. A line that all of them have appears once.
    pub(super) fn of_several(reports: &[(String, Self)]) -> Self {
        let mut lines: Vec<ReportLine> = Vec::new();
        for (name, report) in reports {
            for line in &report.lines {
                let mut line = line.clone();
                if !reports.iter().all(|(_, other)| other.lines.contains(&line)) {
                    line.text = format!("{name}: {}", line.text);
                }
                if !lines.contains(&line) {
                    let last = lines.iter().rposition(|it| it.subject == line.subject);
                    lines.insert(last.map_or(lines.len(), |at| at + 1), line);
                }
            }
        }
        Self { lines, subject: "" }
    }

    /// Sets the subject of the results that follow.
    pub(super) fn turn_to(&mut self, subject: &'static str) {
        self.subject = subject;
    }

    pub(super) fn fine(&mut self, text: impl Into<String>) {
        self.add(Grade::Fine, text.into(), String::new());
    }

    pub(super) fn warning(&mut self, text: impl Into<String>, advice: impl Into<String>) {
        self.add(Grade::Warning, text.into(), advice.into());
    }

    pub(super) fn unchecked(&mut self, why: impl Into<String>, advice: impl Into<String>) {
        self.add(Grade::Unchecked, why.into(), advice.into());
    }

    pub(super) fn obstacle(&mut self, text: impl Into<String>, advice: impl Into<String>) {
        self.add(Grade::Obstacle, text.into(), advice.into());
    }

    /// Adds this as fine, unless the subject has a result already.
    pub(super) fn otherwise_fine(&mut self, text: impl Into<String>) {
        if self
            .lines
            .last()
            .is_none_or(|it| it.subject != self.subject)
        {
            self.fine(text);
        }
    }

    fn add(&mut self, grade: Grade, text: String, advice: String) {
        self.lines.push(ReportLine {
            grade,
            subject: self.subject,
            text,
            advice,
        });
    }
}

impl fmt::Display for CheckReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.lines {
            let grade = line.grade.name();
            writeln!(f, "{grade:<10}{:<12} {}", line.subject, line.text)?;
        }
        let open = self.lines.iter().filter(|line| line.grade != Grade::Fine);
        let mut open: Vec<_> = open.collect();
        open.sort_by_key(|line| line.grade);
        if !open.is_empty() {
            writeln!(f, "\nWhat to do:")?;
        }
        for same in open
            .chunk_by(|a, b| (a.grade, &a.advice) == (b.grade, &b.advice) && a.subject == b.subject)
        {
            let line = same[0];
            let grade = line.grade.name();
            writeln!(f, "- {} ({grade}): {}", line.subject, line.advice)?;
        }
        let verdict = match open.first().map(|line| line.grade) {
            Some(Grade::Obstacle) => "not ready",
            Some(Grade::Unchecked) => "incomplete",
            _ => "ready",
        };
        let count = |grade| open.iter().filter(|line| line.grade == grade).count();
        writeln!(
            f,
            "\nverdict: {verdict} (obstacles: {}, unchecked: {}, warnings: {})",
            count(Grade::Obstacle),
            count(Grade::Unchecked),
            count(Grade::Warning)
        )
    }
}

/// Joins up to [`MAX_LISTED`] names with commas, and counts the rest.
pub(super) fn listed(names: impl IntoIterator<Item = String>) -> String {
    let mut names = names.into_iter();
    let first: Vec<_> = names.by_ref().take(MAX_LISTED).collect();
    match names.count() {
        0 => first.join(", "),
        more => format!("{}, and {more} more", first.join(", ")),
    }
}
