//! Objects in S3, or in a service that speaks its protocol.

use std::cell::{Cell, OnceCell};
use std::pin::Pin;
use std::sync::Arc;

use anyhow::anyhow;
use arc_swap::ArcSwapOption;
use base::config::backup::BackupSettings;
use bytes::Bytes;
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{CredentialProvider, ObjectStoreExt as _};
use tokio::runtime::{self, Runtime};

use super::role::IamRole;
use super::variables::Variables;
use super::wire::{HttpRefusal, is_broken_link};
use super::{DamageKind, ListingPage, Storage, Unavailable};

/// The credential with which the library signs the next request.
#[derive(Debug, Default)]
struct Signer(ArcSwapOption<AwsCredential>);

impl CredentialProvider for Signer {
    type Credential = AwsCredential;

    fn get_credential<'own: 'call, 'call>(
        &'own self,
    ) -> Pin<Box<dyn Future<Output = object_store::Result<Arc<AwsCredential>>> + Send + 'call>>
    {
        let credential = self
            .0
            .load_full()
            .ok_or_else(|| object_store::Error::Generic {
                store: "S3",
                source: "no credential is set".into(),
            });
        Box::pin(async { credential })
    }
}

/// The S3 storage of a repository.
pub(super) struct Bucket {
    name: String,
    root: Path,
    credentials_file: String,
    /// Gives the credentials in place of the variables.
    role: Option<IamRole>,
    signer: Arc<Signer>,
    settings: AmazonS3Builder,
    client: AmazonS3,
    /// Sends a checksum with each object. Object Lock demands one, but some services refuse it.
    summing_client: OnceCell<AmazonS3>,
    sends_checksums: Cell<bool>,
    runtime: Runtime,
}

/// Why a request has failed.
struct BucketError {
    /// For the operator.
    text: String,
    /// The status and the code of the answer, if there was one.
    answer: Option<(u16, String)>,
    is_transient: bool,
}

impl BucketError {
    fn new(what: &str, error: object_store::Error) -> Self {
        let error = anyhow::Error::new(error);
        let refusal = error.root_cause().downcast_ref::<HttpRefusal>();
        Self {
            text: format!("cannot {what}: {}", error.root_cause()),
            answer: refusal.map(|refusal| (refusal.status.as_u16(), refusal.code.clone())),
            is_transient: refusal.map_or_else(|| is_broken_link(&error), HttpRefusal::is_transient),
        }
    }

    /// Nothing was sent to the bucket.
    fn without_credential(error: &anyhow::Error, is_transient: bool) -> Self {
        Self {
            text: format!("{error:#}"),
            answer: None,
            is_transient,
        }
    }

    fn answer(&self) -> (u16, &str) {
        let answer = self.answer.as_ref();
        answer.map_or((0, ""), |(status, code)| (*status, code))
    }

    /// For a request that needs the object `name`.
    fn of_object(self, name: &str) -> anyhow::Error {
        let unreadable =
            |advice| DamageKind::Unreadable(format!("{}. {advice}", self.text)).of(name);
        match self.answer() {
            // A proxy that has lost its service answers like this.
            (404, "") => Unavailable(self.text).into(),
            (404, code) if code != "NoSuchBucket" => DamageKind::Missing.of(name),
            (_, "InvalidObjectState") => unreadable(
                "It is archived. Turn the bucket's lifecycle rule off, and restore the object in S3 if you need it",
            ),
            (_, code) if code.starts_with("KMS.") && !self.is_transient => {
                unreadable("Enable the KMS key that the bucket has encrypted it with")
            }
            _ => self.into(),
        }
    }
}

impl From<BucketError> for anyhow::Error {
    fn from(failure: BucketError) -> Self {
        let advice = match failure.answer() {
            _ if failure.is_transient => return Unavailable(failure.text).into(),
            (_, "NoSuchBucket") => ". Create the bucket, or correct the URL",
            (_, "RequestTimeTooSkewed") => ". Set this machine's clock",
            (301, _) | (_, "AuthorizationHeaderMalformed") => ". Check AWS_REGION",
            (401 | 403, _) => ". Check the credentials, their permissions, and the bucket's locks",
            (404, _) => ". Check the endpoint",
            _ => "",
        };
        anyhow!("{}{advice}", failure.text)
    }
}

impl Bucket {
    /// `place` is `bucket/folder`.
    pub(super) fn open(place: &str, backup: &BackupSettings) -> anyhow::Result<Self> {
        // HTTP clients take the ciphers of the process. An error says that they are set already.
        let _ = os::tls::default_provider().install_default();
        let (name, folder) = place.split_once('/').unwrap_or((place, ""));
        let variables = Variables::read(&backup.credentials_file)?;
        let role = IamRole::new(backup.role, &variables)?;
        if role.is_none() {
            variables.credential()?;
        }
        let signer = Arc::new(Signer::default());
        let settings = variables.client(name)?.with_credentials(signer.clone());
        Ok(Self {
            name: name.to_owned(),
            root: Path::parse(folder)?,
            credentials_file: backup.credentials_file.clone(),
            role,
            signer,
            client: settings
                .clone()
                .build()
                .map_err(|error| variables.explain(error))?,
            settings,
            summing_client: OnceCell::new(),
            sends_checksums: Cell::new(false),
            runtime: runtime::Builder::new_current_thread()
                .enable_all()
                .build()?,
        })
    }

    fn path(&self, name: &str) -> Path {
        self.root.parts().chain(Path::from(name).parts()).collect()
    }

    /// Read for each request, because long work outlasts a session token.
    fn credential(&self) -> Result<Arc<AwsCredential>, BucketError> {
        if let Some(role) = &self.role {
            let granted = self.runtime.block_on(role.credential());
            return granted.map_err(|error| {
                BucketError::without_credential(&error, error.is::<Unavailable>())
            });
        }
        // The file may be half written just now.
        Variables::read(&self.credentials_file)
            .and_then(|variables| Ok(Arc::new(variables.credential()?)))
            .map_err(|error| BucketError::without_credential(&error, true))
    }

    fn send<T>(
        &self,
        verb: &str,
        path: &Path,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, BucketError> {
        let credential = self.credential()?;
        self.signer.0.store(Some(Arc::clone(&credential)));
        self.runtime.block_on(request).map_err(|error| {
            let mut failure = BucketError::new(&format!("{verb} s3://{}/{path}", self.name), error);
            if let (Some(role), (_, "ExpiredToken")) = (&self.role, failure.answer()) {
                role.forget();
            }
            // The key was replaced while the request was under way.
            failure.is_transient |= matches!(failure.answer(), (401 | 403, _))
                && self.credential().is_ok_and(|now| now != credential);
            // S3 repeats credentials in its refusals.
            let secrets = [&credential.key_id, &credential.secret_key];
            for secret in secrets.into_iter().chain(&credential.token) {
                failure.text = failure.text.replace(secret, "(redacted)");
            }
            failure
        })
    }

    /// One PUT. If the checksum, or the lack of one, may have made it fail, the next PUT goes the other way.
    fn put(&self, path: &Path, object: &Bytes) -> Result<(), BucketError> {
        let client = match self.sends_checksums.get() {
            true => self.summing_client(),
            false => &self.client,
        };
        let sent = self.send("write", path, client.put(path, object.clone().into()));
        // A service that refuses a large object may close the connection before its answer is read.
        if let Err(failure) = &sent
            && matches!(failure.answer(), (0 | 400 | 501, _))
        {
            self.sends_checksums.set(!self.sends_checksums.get());
        }
        sent.map(drop)
    }

    fn summing_client(&self) -> &AmazonS3 {
        self.summing_client.get_or_init(|| {
            let settings = self.settings.clone();
            let built = settings.with_checksum_algorithm(Checksum::SHA256).build();
            // The same settings were built before.
            built.unwrap_or_else(|_| self.client.clone())
        })
    }
}

impl Storage for Bucket {
    fn root(&self) -> String {
        self.root.to_string()
    }

    fn write(&self, name: &str, object: &Bytes) -> anyhow::Result<()> {
        let path = self.path(name);
        match self.put(&path, object) {
            Err(first) if matches!(first.answer(), (400 | 501, _)) && !first.is_transient => {
                self.put(&path, object).map_err(|mut second| {
                    if !second.is_transient && second.text != first.text {
                        second.text = format!("{}. Then: {}", first.text, second.text);
                    }
                    second.into()
                })
            }
            sent => Ok(sent?),
        }
    }

    fn read(&self, name: &str) -> anyhow::Result<Bytes> {
        let path = self.path(name);
        let request = async { self.client.get(&path).await?.bytes().await };
        self.send("read", &path, request)
            .map_err(|failure| failure.of_object(name))
    }

    fn list(&self, folder: &str, token: Option<&str>) -> anyhow::Result<ListingPage> {
        let path = self.path(folder);
        let prefix = Some(format!("{path}/")).filter(|prefix| prefix != "/");
        let options = PaginatedListOptions {
            delimiter: Some("/".into()),
            page_token: token.map(str::to_owned),
            ..PaginatedListOptions::default()
        };
        let request = self.client.list_paginated(prefix.as_deref(), options);
        let page = self.send("list", &path, request)?;
        let objects = page.result.objects.iter().map(|object| &object.location);
        let paths = objects.chain(&page.result.common_prefixes);
        let names = paths.filter_map(|path| Some(path.filename()?.to_owned()));
        // Some services end a listing with an empty token.
        let next_token = page.page_token.filter(|token| !token.is_empty());
        Ok((names.collect(), next_token))
    }

    fn delete(&self, name: &str) -> anyhow::Result<()> {
        let path = self.path(name);
        self.send("delete", &path, self.client.delete(&path))
            .map_err(|failure| failure.of_object(name))
    }
}
