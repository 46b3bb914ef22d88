//! The directives of [`keyspace::types::series`]. Their refusals have the texts of Redis's module.

use keyspace::types::series::{CHUNK_BYTES, DUPLICATE_POLICIES, DefaultRule};

use super::directives::Directive;
use super::fields::{LONG_MAX, int_of};
use super::kind::{DirectiveKind, parse_signed};
use super::settings::Settings;

const ENCODINGS: [&str; 2] = ["compressed", "uncompressed"];

/// The most rules of the policy, because each entry carries them. A longer policy is refused.
const MAX_RULES: usize = 64;

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "ts-retention-policy",
        "0",
        int_of!(series.retention_ms, 0, LONG_MAX),
        "The default `RETENTION` of a new time series, in milliseconds. `0` keeps all samples. See docs/timeseries.md.",
    )
    .run_time(),
    Directive::new(
        "ts-duplicate-policy",
        "block",
        DirectiveKind::Choice {
            names: || DUPLICATE_POLICIES.into(),
            get: |s| DUPLICATE_POLICIES[s.series.duplicate_policy as usize],
            set: |s, value| {
                s.series.duplicate_policy = position(&DUPLICATE_POLICIES, value, "duplicate policy")?;
                Ok(())
            },
        },
        "The default `DUPLICATE_POLICY` of a new time series. It also applies to the destination series that `ts-compaction-policy` \
         creates.",
    )
    .run_time(),
    Directive::new(
        "ts-ignore-max-time-diff",
        "0",
        int_of!(series.ignore_ms, 0, LONG_MAX),
        "The default maximum time difference in the `IGNORE` option of a new time series, in milliseconds.",
    )
    .run_time(),
    Directive::new(
        "ts-ignore-max-val-diff",
        "0.000000",
        DirectiveKind::Text { form: "a number", get: ignore_value, set: set_ignore_value },
        "The default maximum value difference in the `IGNORE` option of a new time series.",
    )
    .run_time(),
    Directive::new(
        "ts-chunk-size-bytes",
        "4096",
        DirectiveKind::Text {
            form: "a multiple of 8, from 48 to 1048576",
            get: |s| s.series.chunk_bytes.unwrap_or(CHUNK_BYTES).to_string(),
            set: set_chunk_bytes,
        },
        "The default `CHUNK_SIZE` of a new time series, in bytes.",
    )
    .run_time(),
    Directive::new(
        "ts-compaction-policy",
        "\"\"",
        DirectiveKind::Text { form: "rules", get: |s| s.series.compaction_policy.clone(), set: set_policy },
        "The compaction rules for each time series that `TS.ADD`, `TS.INCRBY` or `TS.DECRBY` creates. An example with two rules is \
         `max:1M:1d;avg:1h:0`.",
    )
    .run_time(),
    Directive::new(
        "ts-encoding",
        "compressed",
        DirectiveKind::Choice {
            names: || ENCODINGS.into(),
            get: |s| ENCODINGS[usize::from(s.series.is_uncompressed)],
            set: |s, value| {
                s.series.is_uncompressed = position(&ENCODINGS, value, "encoding")? == 1;
                Ok(())
            },
        },
        "The `ENCODING` of the destination series that `ts-compaction-policy` creates. As in Redis, this directive does not affect other \
         time series.",
    )
    .run_time(),
];

fn position(names: &[&str], value: &str, what: &str) -> Result<u32, String> {
    let found = names.iter().position(|it| it.eq_ignore_ascii_case(value));
    Ok(found.ok_or_else(|| format!("Invalid {what}: {value}"))? as u32)
}

/// Six decimals as in Redis, or more if the value needs them: other nodes and CONFIG REWRITE get this text.
fn ignore_value(settings: &Settings) -> String {
    let value = f64::from_bits(settings.series.ignore_value_bits);
    let short = format!("{value:.6}");
    match short.parse() == Ok(value) {
        true => short,
        false => value.to_string(),
    }
}

fn set_ignore_value(settings: &mut Settings, text: &str) -> Result<(), String> {
    const INVALID: &str = "Invalid value for `ts-ignore-max-val-diff`";
    let value = text.parse().ok().filter(|it: &f64| !it.is_nan());
    let (value, most) = (value.ok_or(INVALID)?, f64::MAX);
    if !(0.0..=most).contains(&value) {
        return Err(format!(
            "{INVALID}. Value must be in the range [0.000000 .. {most:.6}]"
        ));
    }
    settings.series.ignore_value_bits = value.abs().to_bits();
    Ok(())
}

fn set_chunk_bytes(settings: &mut Settings, text: &str) -> Result<(), String> {
    let bytes = parse_signed(text, 48, 1 << 20)? as u32;
    if !bytes.is_multiple_of(8) {
        return Err(
            "TSDB: CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]".into(),
        );
    }
    settings.series.chunk_bytes = Some(bytes).filter(|it| *it != CHUNK_BYTES);
    Ok(())
}

fn set_policy(settings: &mut Settings, text: &str) -> Result<(), String> {
    let rules =
        DefaultRule::parse_all(text).ok_or_else(|| format!("Invalid compaction policy: {text}"))?;
    if rules.len() > MAX_RULES {
        return Err(format!(
            "Invalid compaction policy: it may have at most {MAX_RULES} rules"
        ));
    }
    settings.series.compaction_policy =
        Vec::from_iter(rules.iter().map(DefaultRule::to_string)).join(";");
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::config::Config;

    #[test]
    fn values_are_read_and_shown_as_in_redis() {
        let (config, policy) = (Config::default(), "ts-compaction-policy");
        let value = "ts-ignore-max-val-diff";
        for (name, text, shown) in [
            (
                policy,
                "MAX:60s:0;;std.p:1500m:48h:0;",
                "max:1M:0d;std.p:1500m:2d",
            ),
            (policy, "twa:1h:1d:30M", "twa:1h:1d:30M"),
            (policy, "", ""),
            (value, "10", "10.000000"),
            (value, "1e-7", "0.0000001"),
            ("ts-duplicate-policy", "LAST", "last"),
        ] {
            config.set(&[(name, text)]).expect(text);
            assert_eq!(config.get(&[name], |_| false)[0].1, shown);
        }
        let malformed =
            "max:1s max:0:1s max:1s:5 max:1x:0 top:1s:0 max:+1s:0 max:1s:0:0:0 max:200000000000d:0";
        let malformed = malformed
            .split(' ')
            .map(|it| (policy, it, "Invalid compaction policy"));
        for (name, wrong, reason) in malformed.chain([
            (policy, &*"max:1s:0;".repeat(65), "at most 64"),
            (value, "-1", "must be in the range"),
            (value, "nan", "Invalid value"),
            ("ts-chunk-size-bytes", "100", "multiple of 8"),
            ("ts-chunk-size-bytes", "40", "between 48 and 1048576"),
            ("ts-encoding", "zip", "Invalid encoding: zip"),
        ]) {
            let error = config.set(&[(name, wrong)]).expect_err(wrong).to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
