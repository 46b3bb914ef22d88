//! Temporary credentials of an instance's, a container's or a pod's role.
//!
//! Only the service that `backup-role` names is asked. The providers of `object_store` 0.14 are not used, for these reasons:
//!
//! * They lack `AWS_CONTAINER_AUTHORIZATION_TOKEN`. Given a full URI without a token file, they ask the instance's service instead.
//! * They send a token file as it is, so a final newline fails. A web identity's token goes into the URL, which proxies log.
//! * They fail if a renewal fails, although the last credentials still work. They reveal no expiry, and cannot drop credentials.

use std::cell::{Cell, RefCell};
use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, anyhow, bail, ensure};
use base::config::backup::BackupRole;
use object_store::aws::AwsCredential;
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder};

use super::Unavailable;
use super::variables::{Variables, is_endpoint, is_word};
use super::wire::{HttpRefusal, element, is_broken_link};

const INSTANCE_ENDPOINT: &str = "http://169.254.169.254";
const CONTAINER_ENDPOINT: &str = "http://169.254.170.2";

/// Credentials are renewed this long before they expire.
const RENEWAL_MARGIN: Duration = Duration::from_secs(300);

/// The least time between two attempts to renew credentials that still work.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

const REQUEST_LIMIT: Duration = Duration::from_secs(10);

/// STS returns these codes for a wrong token, but also while it cannot reach the identity provider or the token's renewal is late.
const TOKEN_REFUSALS: [&str; 2] = ["ExpiredTokenException", "InvalidIdentityToken"];

/// After this many retries, a token that has never worked counts as wrong.
const TOKEN_RETRIES: u32 = 5;

/// What a service needs besides its URL. Token files are read for each request, because their owner replaces them.
enum Service {
    Instance,
    Container {
        token_file: Option<String>,
        token: Option<String>,
    },
    WebIdentity {
        token_file: String,
        role_arn: String,
        session_name: String,
    },
}

/// Credentials, and when to ask for the next ones.
struct Grant {
    credential: Arc<AwsCredential>,
    expiry: Instant,
    renewal: Instant,
}

/// Fetches and renews the credentials of a role.
pub(super) struct IamRole {
    service: Service,
    url: String,
    client: Client,
    grant: RefCell<Option<Grant>>,
    /// How many more [`TOKEN_REFUSALS`] count as transient. All do, once the service has given credentials.
    token_retries: Cell<u32>,
}

impl IamRole {
    /// Checks the variables, and sends nothing. `None` if no role is wanted.
    pub(super) fn new(kind: BackupRole, variables: &Variables) -> anyhow::Result<Option<Self>> {
        let (service, url) = match kind {
            BackupRole::None => return Ok(None),
            BackupRole::Instance => instance(variables)?,
            BackupRole::Container => container(variables)?,
            BackupRole::WebIdentity => web_identity(variables)?,
        };
        ensure!(
            is_endpoint(&url),
            "the endpoint of backup-role is malformed"
        );
        let mut client = Client::builder()
            .timeout(REQUEST_LIMIT)
            .redirect(Policy::none());
        if kind != BackupRole::WebIdentity {
            // A proxy would see the credentials, or answer with those of its own machine.
            client = client.no_proxy();
        }
        if url.starts_with("http://") {
            // The machine may have no root certificates.
            client = client.tls_certs_only([]);
        }
        Ok(Some(Self {
            service,
            url,
            client: client.build()?,
            grant: RefCell::default(),
            token_retries: Cell::new(TOKEN_RETRIES),
        }))
    }

    /// The present credentials. While the service fails, the last ones are used until they expire.
    pub(super) async fn credential(&self) -> anyhow::Result<Arc<AwsCredential>> {
        let now = Instant::now();
        let grant = match self.grant.take().filter(|grant| now < grant.expiry) {
            Some(grant) if now < grant.renewal => grant,
            last => match (self.fetch().await, last) {
                (Ok(grant), _) => grant,
                (Err(error), Some(last)) => {
                    tracing::warn!("{error:#}. The last credentials still work");
                    let renewal = Instant::now() + RENEWAL_INTERVAL;
                    Grant { renewal, ..last }
                }
                (Err(error), None) => return Err(error),
            },
        };
        let credential = Arc::clone(&grant.credential);
        self.grant.replace(Some(grant));
        Ok(credential)
    }

    /// Drops the credentials. The bucket says that they have expired, whatever this machine's clock says.
    pub(super) fn forget(&self) {
        self.grant.take();
    }

    async fn fetch(&self) -> anyhow::Result<Grant> {
        let asked = self
            .ask()
            .await
            .inspect(|_| self.token_retries.set(u32::MAX));
        asked.map_err(|error| {
            let (url, cause) = (&self.url, error.root_cause());
            let text = format!("backup-role gets no credentials from {url}");
            let is_transient = match error.downcast_ref::<HttpRefusal>() {
                Some(refusal) if TOKEN_REFUSALS.contains(&refusal.code.as_str()) => {
                    let left = self.token_retries.get();
                    self.token_retries.set(left.saturating_sub(1));
                    left > 0
                }
                Some(refusal) => refusal.is_transient(),
                None => is_broken_link(&error),
            };
            match is_transient {
                true => Unavailable(format!("{text}: {cause}")).into(),
                false => anyhow!("{text}: {error:#}"),
            }
        })
    }

    async fn ask(&self) -> anyhow::Result<Grant> {
        let (client, url) = (&self.client, &self.url);
        match &self.service {
            Service::Instance => {
                let session = client.put(format!("{url}/latest/api/token"));
                let session = session.header("x-aws-ec2-metadata-token-ttl-seconds", "60");
                let token = answer(session.header("content-length", "0")).await?;
                let get = |role: &str| {
                    let url = format!("{url}/latest/meta-data/iam/security-credentials/{role}");
                    answer(client.get(url).header("x-aws-ec2-metadata-token", &token))
                };
                let role = get("").await.context("the instance's role is not found")?;
                Grant::from_json(&get(&role).await?)
            }
            Service::Container { token_file, token } => {
                let mut request = client.get(url);
                let in_file = token_file.as_deref().map(read_token).transpose()?;
                if let Some(token) = in_file.as_ref().or(token.as_ref()) {
                    request = request.header("authorization", token);
                }
                Grant::from_json(&answer(request).await?)
            }
            Service::WebIdentity {
                token_file,
                role_arn,
                session_name,
            } => {
                let form = url::form_urlencoded::Serializer::new(String::new())
                    .append_pair("Action", "AssumeRoleWithWebIdentity")
                    .append_pair("Version", "2011-06-15")
                    .append_pair("RoleArn", role_arn)
                    .append_pair("RoleSessionName", session_name)
                    .append_pair("WebIdentityToken", &read_token(token_file)?)
                    .finish();
                let request = client.post(url).body(form);
                let request = request.header("content-type", "application/x-www-form-urlencoded");
                let xml = answer(request).await?;
                Grant::new("SessionToken", |name| element(&xml, name))
            }
        }
    }
}

impl Grant {
    fn from_json(text: &str) -> anyhow::Result<Self> {
        let json: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
        Self::new("Token", |name| json[name].as_str())
    }

    /// `field` gives the fields of an answer. The services differ in their name for the token.
    fn new<'a>(token: &str, field: impl Fn(&str) -> Option<&'a str>) -> anyhow::Result<Self> {
        let word = |name| {
            let value = field(name).map(str::trim).filter(|value| is_word(value));
            value.with_context(|| format!("the answer has no valid {name}"))
        };
        let credential = Arc::new(AwsCredential {
            key_id: word("AccessKeyId")?.to_owned(),
            secret_key: word("SecretAccessKey")?.to_owned(),
            token: Some(word(token)?.to_owned()),
        });
        let expiry = SystemTime::from(chrono::DateTime::parse_from_rfc3339(word("Expiration")?)?);
        let life = expiry.duration_since(SystemTime::now()).unwrap_or_default();
        let now = Instant::now();
        Ok(Self {
            credential,
            expiry: now + life,
            renewal: now + life.saturating_sub(RENEWAL_MARGIN).max(RENEWAL_INTERVAL),
        })
    }
}

fn instance(variables: &Variables) -> anyhow::Result<(Service, String)> {
    let disabled = variables.get("AWS_EC2_METADATA_DISABLED");
    ensure!(
        !disabled.is_some_and(|value| value.eq_ignore_ascii_case("true")),
        "AWS_EC2_METADATA_DISABLED forbids backup-role instance"
    );
    let url = variables.get("AWS_EC2_METADATA_SERVICE_ENDPOINT");
    let url = url.unwrap_or(INSTANCE_ENDPOINT).trim_end_matches('/');
    Ok((Service::Instance, url.to_owned()))
}

fn container(variables: &Variables) -> anyhow::Result<(Service, String)> {
    let get = |name| variables.get(name).map(str::to_owned);
    let relative = get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    let url = match (relative, get("AWS_CONTAINER_CREDENTIALS_FULL_URI")) {
        (Some(path), _) => format!("{CONTAINER_ENDPOINT}/{}", path.trim_start_matches('/')),
        (None, Some(url)) => url,
        (None, None) => bail!(
            "backup-role container needs AWS_CONTAINER_CREDENTIALS_RELATIVE_URI or AWS_CONTAINER_CREDENTIALS_FULL_URI"
        ),
    };
    let service = Service::Container {
        token_file: get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
        token: get("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
    };
    Ok((service, url))
}

fn web_identity(variables: &Variables) -> anyhow::Result<(Service, String)> {
    let get = |name| variables.get(name).map(str::to_owned);
    let (token_file, role_arn) = get("AWS_WEB_IDENTITY_TOKEN_FILE")
        .zip(get("AWS_ROLE_ARN"))
        .context("backup-role web-identity needs AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN")?;
    let region = get("AWS_REGION").or(get("AWS_DEFAULT_REGION"));
    let region = region.as_deref().unwrap_or("us-east-1");
    let url = get("AWS_ENDPOINT_URL_STS").or(get("AWS_ENDPOINT_URL"));
    let url = url.unwrap_or_else(|| format!("https://sts.{region}.amazonaws.com"));
    let service = Service::WebIdentity {
        token_file,
        role_arn,
        session_name: get("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "tinykv".to_owned()),
    };
    Ok((service, url))
}

fn read_token(file: &str) -> anyhow::Result<String> {
    let text = fs::read_to_string(file).with_context(|| format!("cannot read {file}"))?;
    Ok(text.trim().to_owned())
}

async fn answer(request: RequestBuilder) -> anyhow::Result<String> {
    let response = request.send().await?;
    let (status, body) = (response.status(), response.text().await?);
    ensure!(status.is_success(), HttpRefusal::new(status, &body));
    Ok(body.trim().to_owned())
}
