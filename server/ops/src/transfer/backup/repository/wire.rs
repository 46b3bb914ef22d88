//! The HTTP requests of `object_store`. This layer does three things that the library does not:
//!
//! * It limits silence instead of the whole request, so a large object gets through a slow link.
//! * It keeps the status and the code of a [`HttpRefusal`].
//! * It takes odd keys out of a listing. The library would fail the whole listing on one.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::time::Duration;

use hyper::StatusCode;
use hyper::body::Body;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};

/// The client reports no upload progress, so an upload gets the time that it needs at this speed. TCP notices a dead link sooner.
const SLOWEST_UPLOAD_BYTES_PER_SECOND: u64 = 16 << 10;

/// A refusal's message is cut to this length.
const MAX_MESSAGE_CHARS: usize = 400;

/// An answer other than success.
#[derive(Debug, thiserror::Error)]
#[error("{}", [&self.status.to_string(), &self.code, &self.message].map(String::as_str).join(": ").trim_end_matches([':', ' ', '.']))]
pub(super) struct HttpRefusal {
    pub(super) status: StatusCode,
    /// Such as `NoSuchKey`. Empty if the answer is not from S3, but from a proxy.
    pub(super) code: String,
    message: String,
}

impl HttpRefusal {
    pub(super) fn new(status: StatusCode, body: &str) -> Self {
        let message = element(body, "Message").unwrap_or_default();
        Self {
            status,
            code: element(body, "Code").unwrap_or_default().to_owned(),
            message: message.chars().take(MAX_MESSAGE_CHARS).collect(),
        }
    }

    /// Whether the same request may succeed later.
    pub(super) fn is_transient(&self) -> bool {
        const CODES: [&str; 11] = [
            "BadDigest",
            "ExpiredToken",
            "IDPCommunicationError",
            "IncompleteBody",
            "KMS.ThrottlingException",
            "OperationAborted",
            "RequestLimitExceeded",
            "RequestTimeout",
            "Throttling",
            "ThrottlingException",
            "TokenRefreshRequired",
        ];
        matches!(self.status.as_u16(), 408 | 429 | 500 | 502..)
            || CODES.contains(&self.code.as_str())
    }
}

/// Whether a request got no complete response, for a transient reason.
pub(super) fn is_broken_link(error: &anyhow::Error) -> bool {
    let is_of_link = error
        .chain()
        .any(|cause| match cause.downcast_ref::<reqwest::Error>() {
            Some(error) => !error.is_builder(),
            None => cause.is::<HttpError>(),
        });
    is_of_link
        && !error
            .root_cause()
            .to_string()
            .contains("invalid peer certificate")
}

/// Makes the clients that the library asks for.
#[derive(Debug)]
pub(super) struct Connector {
    pub(super) silence_limit: Duration,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(HttpTransport {
            client: ReqwestConnector::default().connect(options)?,
            silence_limit: self.silence_limit,
        }))
    }
}

#[derive(Debug)]
struct HttpTransport {
    client: HttpClient,
    silence_limit: Duration,
}

impl HttpService for HttpTransport {
    fn call<'own: 'call, 'call>(
        &'own self,
        request: HttpRequest,
    ) -> Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'call>> {
        Box::pin(self.exchange(request))
    }
}

impl HttpTransport {
    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let query = request.uri().query().unwrap_or_default();
        let is_listing = query.split('&').any(|pair| pair == "list-type=2");
        let upload = request.body().content_length() as u64 / SLOWEST_UPLOAD_BYTES_PER_SECOND;
        let limit = self.silence_limit + Duration::from_secs(upload);
        let response = within(limit, self.client.execute(request)).await??;
        let ((head, mut body), mut bytes) = (response.into_parts(), Vec::new());
        loop {
            let next = poll_fn(|context| Pin::new(&mut body).poll_frame(context));
            let Some(frame) = within(self.silence_limit, next).await? else {
                break;
            };
            bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
        }
        if !head.status.is_success() {
            let refusal = HttpRefusal::new(head.status, &String::from_utf8_lossy(&bytes));
            return Err(HttpError::new(HttpErrorKind::Unknown, refusal));
        }
        if is_listing {
            let listing = without_odd(&String::from_utf8_lossy(&bytes), "Contents", "Key", "");
            bytes = without_odd(&listing, "CommonPrefixes", "Prefix", "/").into_bytes();
        }
        Ok(HttpResponse::from_parts(head, bytes.into()))
    }
}

async fn within<T>(limit: Duration, work: impl Future<Output = T>) -> Result<T, HttpError> {
    tokio::time::timeout(limit, work).await.map_err(|_| {
        let text = format!("no answer for {} seconds", limit.as_secs());
        HttpError::new(HttpErrorKind::Timeout, io::Error::other(text))
    })
}

/// The text of the first XML element with this tag, still escaped.
pub(super) fn element<'x>(xml: &'x str, tag: &str) -> Option<&'x str> {
    let (_, rest) = xml.split_once(&format!("<{tag}>"))?;
    Some(rest.split_once(&format!("</{tag}>"))?.0)
}

/// Removes each element `entry` whose `field` is an odd key followed by `suffix`.
fn without_odd(listing: &str, entry: &str, field: &str, suffix: &str) -> String {
    let (start, end) = (format!("<{entry}>"), format!("</{entry}>"));
    let chunks = listing.split_inclusive(&end).map(|chunk| {
        let odd = chunk.split_once(&start).filter(|(_, entry)| {
            element(entry, field).is_some_and(|key| is_odd(key.strip_suffix(suffix).unwrap_or(key)))
        });
        odd.map_or(chunk, |(before, _)| before)
    });
    chunks.collect()
}

/// Only the last part of a key is judged. The rest is the folder that was asked for, and may hold escapes.
fn is_odd(key: &str) -> bool {
    let name = key.rsplit('/').next().unwrap_or(key);
    matches!(name.trim(), "" | "." | "..") || name.contains(|c: char| c == '&' || c.is_control())
}
