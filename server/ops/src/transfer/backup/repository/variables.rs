//! The variables `AWS_…` of the environment and of `backup-credentials-file`.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential};
use object_store::{ClientConfigKey, ClientOptions, RetryConfig};

use super::wire::Connector;

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
const TOKEN: &str = "AWS_SESSION_TOKEN";
const PROFILE: &str = "AWS_PROFILE";

/// How long the other side may be silent, unless `AWS_TIMEOUT` gives seconds.
const SILENCE_LIMIT: Duration = Duration::from_secs(20);

/// The `AWS_…` variables by name. No value is empty.
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    /// Reads the current values. `file` may be empty.
    pub(super) fn read(file: &str) -> anyhow::Result<Self> {
        let environment = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        let mut variables: BTreeMap<_, _> = environment.collect();
        if !file.is_empty() {
            // A token belongs to its key.
            variables.retain(|name, _| ![KEY_ID, SECRET_KEY, TOKEN].contains(&name.as_str()));
            let own = fs::read_to_string(file)
                .map_err(anyhow::Error::from)
                .and_then(|text| of_file(&text, variables.get(PROFILE)));
            variables.extend(own.with_context(|| format!("backup-credentials-file {file}"))?);
        }
        variables.retain(|name, value| name.starts_with("AWS_") && !value.is_empty());
        Ok(Self(variables))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The access key in the variables.
    pub(super) fn credential(&self) -> anyhow::Result<AwsCredential> {
        let (key_id, secret_key) = self.get(KEY_ID).zip(self.get(SECRET_KEY)).context(
            "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, in the environment or in backup-credentials-file. Or set backup-role",
        )?;
        for name in [KEY_ID, TOKEN] {
            ensure!(self.get(name).is_none_or(is_word), "{name} is malformed");
        }
        Ok(AwsCredential {
            key_id: key_id.to_owned(),
            secret_key: secret_key.to_owned(),
            token: self.get(TOKEN).map(str::to_owned),
        })
    }

    /// The settings of a client for this bucket. Give it credentials: without any, the library asks the machine's metadata service.
    pub(super) fn client(&self, bucket: &str) -> anyhow::Result<AmazonS3Builder> {
        ensure!(is_word(bucket), "{bucket:?} is not a valid bucket name");
        ensure!(
            self.timeout() != Some(Duration::ZERO),
            "AWS_TIMEOUT must be at least 1 second"
        );
        // Time limits are left to `wire`, and retries to `retry`.
        let options = ClientOptions::new().with_timeout_disabled();
        let mut builder = AmazonS3Builder::new()
            // Every service knows DELETE, but some lack the request that deletes many objects.
            .with_disable_bulk_delete(true)
            .with_client_options(options.with_allow_http(true))
            .with_http_connector(Connector {
                silence_limit: self.timeout().unwrap_or(SILENCE_LIMIT),
            })
            .with_retry(RetryConfig {
                max_retries: 0,
                ..RetryConfig::default()
            });
        for (name, value) in &self.0 {
            let Ok(key) = name.to_ascii_lowercase().parse() else {
                continue;
            };
            let fits = match key {
                AmazonS3ConfigKey::Client(ClientConfigKey::Timeout) if self.timeout().is_some() => {
                    continue;
                }
                AmazonS3ConfigKey::SecretAccessKey => true,
                AmazonS3ConfigKey::Endpoint | AmazonS3ConfigKey::S3Endpoint => is_endpoint(value),
                _ => is_word(value),
            };
            ensure!(fits, "{name} is malformed");
            builder = builder.with_config(key, value);
        }
        let endpoint = builder
            .get_config_value(&AmazonS3ConfigKey::S3Endpoint)
            .or_else(|| builder.get_config_value(&AmazonS3ConfigKey::Endpoint));
        if endpoint.is_some_and(|url| url.starts_with("http://")) {
            // Otherwise the client fails on a machine without root certificates, though it needs none.
            let key = AmazonS3ConfigKey::Client(ClientConfigKey::NoSystemCertificates);
            builder = builder.with_config(key, "true");
        }
        Ok(builder.with_bucket_name(bucket))
    }

    /// Names the variable in an error of the library, which quotes only its value.
    pub(super) fn explain(&self, error: object_store::Error) -> anyhow::Error {
        let text = error.to_string();
        let is_quoted = |(_, value): &(&String, &String)| text.contains(&format!("\"{value}\""));
        let names: Vec<_> = self
            .0
            .iter()
            .filter(is_quoted)
            .map(|(name, _)| name.as_str())
            .collect();
        match names.is_empty() {
            true => error.into(),
            false => anyhow!("{} is malformed: {text}", names.join(" or ")),
        }
    }

    /// `AWS_TIMEOUT` in the form `90` or `90s`. The library takes other forms, as a limit for a whole request.
    fn timeout(&self) -> Option<Duration> {
        let text = self.get("AWS_TIMEOUT")?;
        let seconds: u32 = text.strip_suffix('s').unwrap_or(text).parse().ok()?;
        Some(Duration::from_secs(seconds.into()))
    }
}

/// The lines above a file's first `[profile]`, and those of one profile. `AWS_PROFILE` in the file comes before `of_environment`.
fn of_file(
    text: &str,
    of_environment: Option<&String>,
) -> anyhow::Result<BTreeMap<String, String>> {
    let (mut common, mut profiles) = (BTreeMap::new(), BTreeMap::new());
    let mut section = &mut common;
    for line in text.trim_start_matches('\u{feff}').lines().map(str::trim) {
        if let Some(header) = line.strip_prefix('[') {
            let (name, _) = header
                .split_once(']')
                .context("a profile's name lacks its ]")?;
            let name = name.trim().trim_start_matches("profile ").trim();
            section = profiles.entry(name).or_default();
        } else if let Some((name, value)) = line.split_once('=') {
            let name = name.trim().trim_start_matches("export ");
            let value = value.trim().trim_matches(['"', '\'']);
            section.insert(name.to_ascii_uppercase(), value.to_owned());
        }
    }
    let names: Vec<_> = profiles.keys().copied().collect();
    let wanted = common
        .get(PROFILE)
        .or(of_environment)
        .filter(|name| !name.is_empty());
    let name = match (wanted, &names[..]) {
        (_, []) => return Ok(common),
        (Some(wanted), _) => wanted.as_str(),
        (None, [only]) => only,
        (None, _) => "default",
    };
    let Some(profile) = profiles.remove(name) else {
        bail!(
            "it has no profile {name}. Set AWS_PROFILE to one of: {}",
            names.join(", ")
        );
    };
    ensure!(
        !profile.contains_key("ROLE_ARN"),
        "the profile {name} has role_arn, which is not supported. Choose a profile with its own keys, or set backup-role"
    );
    common.extend(profile);
    Ok(common)
}

/// Whether `text` is safe in a request. The library panics on other text.
pub(super) fn is_word(text: &str) -> bool {
    let fits = |byte: u8| byte.is_ascii_graphic() && !b"\"<>\\^`{|}".contains(&byte);
    !text.is_empty() && text.bytes().all(fits)
}

pub(super) fn is_endpoint(text: &str) -> bool {
    let is_web = text.starts_with("http://") || text.starts_with("https://");
    is_web && is_word(text) && !text.contains('@') && url::Url::parse(text).is_ok()
}
