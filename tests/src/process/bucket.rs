//! A small imitation of S3 with one bucket. A test's rule can answer any request in its place, also those for credentials.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

/// Small, so that listings have several pages.
const PAGE_ENTRIES: usize = 3;

/// A [`Reply::Slowly`] comes in this many chunks.
const SLOW_CHUNKS: u32 = 20;

/// What a client has sent.
#[derive(Clone, Debug)]
pub struct Request {
    /// As in HTTP, but `LIST` for a listing.
    pub method: String,
    /// Decoded, and without the query.
    pub path: String,
    /// Decoded. It also has the fields of a posted form.
    pub query: BTreeMap<String, String>,
    /// By names in lower case.
    pub headers: BTreeMap<String, String>,
}

impl Request {
    /// Its value, or an empty string.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    /// Whether it is signed with this access key.
    pub fn is_signed_by(&self, key_id: &str) -> bool {
        let credential = format!("Credential={key_id}/");
        self.header("authorization").contains(&credential)
    }
}

/// A rule's decision on a request.
pub enum Reply {
    /// The bucket serves it.
    Serve,
    /// The bucket serves it, but sending the body takes this long.
    Slowly(Duration),
    /// An error of S3, with its status and code.
    Refuse(u16, &'static str),
    /// Any status and body.
    Text(u16, String),
    /// The connection is closed.
    HangUp,
    /// No answer, until the client gives up.
    Silence,
}

type Rule = Box<dyn FnMut(&Request) -> Reply + Send>;

struct State {
    objects: Mutex<BTreeMap<String, Vec<u8>>>,
    rule: Mutex<Rule>,
}

/// A server for `s3://bucket` on the loopback. It runs until the process ends.
pub struct Bucket {
    url: String,
    state: Arc<State>,
}

impl Bucket {
    /// Starts an empty bucket.
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let state = Arc::new(State {
            objects: Mutex::default(),
            rule: Mutex::new(Box::new(|_| Reply::Serve)),
        });
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = Arc::clone(&shared);
                thread::spawn(move || state.converse(&stream));
            }
        });
        Self { url, state }
    }

    /// Such as `http://127.0.0.1:4000`.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Writes a file for `backup-credentials-file` that names this bucket, with more `lines`.
    ///
    /// Its endpoints override those of the environment, so no request leaves the machine.
    pub fn write_credentials(&self, file: &Path, lines: &str) {
        let endpoints = ["", "_S3"].map(|end| format!("AWS_ENDPOINT_URL{end}={}\n", self.url));
        let unfinished = file.with_extension("unfinished");
        std::fs::write(&unfinished, endpoints.concat() + lines).expect("written");
        std::fs::rename(unfinished, file).expect("renamed");
    }

    /// From now on `rule` sees each request first.
    pub fn set_rule(&self, rule: impl FnMut(&Request) -> Reply + Send + 'static) {
        *self.state.rule.lock() = Box::new(rule);
    }

    /// A copy of all objects, by their keys.
    pub fn objects(&self) -> BTreeMap<String, Vec<u8>> {
        self.state.objects.lock().clone()
    }

    /// Adds or replaces an object.
    pub fn put(&self, key: &str, object: &[u8]) {
        self.state.objects.lock().insert(key.into(), object.into());
    }
}

impl State {
    fn converse(&self, mut stream: &TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut input = BufReader::new(stream);
        loop {
            let (request, body) = read_request(&mut input)?;
            let reply = (self.rule.lock())(&request);
            let (status, answer) = match &reply {
                Reply::Serve | Reply::Slowly(_) => self.serve(&request, body),
                Reply::Refuse(status, code) => refusal(*status, code),
                Reply::Text(status, text) => (*status, text.clone().into()),
                Reply::HangUp => return Ok(()),
                Reply::Silence => return input.read_to_end(&mut Vec::new()).map(drop),
            };
            let head = format!(
                "HTTP/1.1 {status} -\r\nContent-Length: {}\r\nETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\r\n",
                answer.len()
            );
            stream.write_all(head.as_bytes())?;
            let Reply::Slowly(time) = reply else {
                stream.write_all(&answer)?;
                continue;
            };
            for chunk in answer.chunks(answer.len() / SLOW_CHUNKS as usize + 1) {
                thread::sleep(time / SLOW_CHUNKS);
                stream.write_all(chunk)?;
            }
        }
    }

    fn serve(&self, request: &Request, body: Vec<u8>) -> (u16, Vec<u8>) {
        let Some(key) = request.path.strip_prefix("/bucket") else {
            return refusal(404, "NoSuchBucket");
        };
        let (key, mut objects) = (key.trim_start_matches('/'), self.objects.lock());
        match request.method.as_str() {
            "LIST" => (200, listing(&objects, &request.query).into()),
            "PUT" => {
                objects.insert(key.to_owned(), body);
                (200, Vec::new())
            }
            "DELETE" => {
                objects.remove(key);
                (204, Vec::new())
            }
            _ => match objects.get(key) {
                Some(object) => (200, object.clone()),
                None => refusal(404, "NoSuchKey"),
            },
        }
    }
}

fn refusal(status: u16, code: &str) -> (u16, Vec<u8>) {
    (status, format!("<Error><Code>{code}</Code></Error>").into())
}

/// One page of the objects and folders below a prefix.
fn listing(objects: &BTreeMap<String, Vec<u8>>, query: &BTreeMap<String, String>) -> String {
    let value = |name: &str| query.get(name).map_or("", String::as_str);
    let (prefix, after) = (value("prefix"), value("continuation-token"));
    let mut keys: Vec<&str> = objects
        .keys()
        .filter_map(|key| {
            let slash = key.strip_prefix(prefix)?.find('/');
            Some(slash.map_or(&key[..], |at| &key[..=prefix.len() + at]))
        })
        .filter(|key| hex(key).as_str() > after)
        .collect();
    keys.dedup();
    let mut xml = String::from("<ListBucketResult>");
    if keys.len() > PAGE_ENTRIES {
        keys.truncate(PAGE_ENTRIES);
        let token = hex(keys[PAGE_ENTRIES - 1]);
        xml += &format!("<NextContinuationToken>{token}</NextContinuationToken>");
    }
    let is_folder = |key: &&str| key[prefix.len()..].ends_with('/');
    let (folders, files): (Vec<_>, Vec<_>) = keys.into_iter().partition(is_folder);
    for key in files {
        let facts = "<Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
        xml += &format!("<Contents><Key>{}</Key>{facts}</Contents>", escape(key));
    }
    for key in folders.into_iter().map(escape) {
        xml += &format!("<CommonPrefixes><Prefix>{key}</Prefix></CommonPrefixes>");
    }
    xml + "</ListBucketResult>"
}

fn hex(text: &str) -> String {
    text.bytes().map(|byte| format!("{byte:02x}")).collect()
}

fn escape(key: &str) -> String {
    let escaped = key.chars().map(|c| match c {
        '\0'..' ' | '&' | '<' | '>' | '\'' => format!("&#x{:x};", u32::from(c)),
        _ => c.to_string(),
    });
    escaped.collect()
}

fn read_request(input: &mut impl BufRead) -> io::Result<(Request, Vec<u8>)> {
    let mut lines = input.by_ref().lines();
    let first = lines.next().ok_or(io::ErrorKind::UnexpectedEof)??;
    let mut headers = BTreeMap::new();
    for line in lines {
        let line = line?;
        let Some((name, value)) = line.split_once(':') else {
            break;
        };
        headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
    }
    let mut words = first.split(' ');
    let (method, target) = (words.next().unwrap_or(""), words.next().unwrap_or(""));
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let length = headers.get("content-length");
    let mut body = vec![0; length.map_or(0, |text| text.parse().expect("a length"))];
    input.read_exact(&mut body)?;
    let form = String::from_utf8_lossy(if method == "POST" { &body } else { &[] });
    let pairs = query
        .split('&')
        .chain(form.split('&'))
        .filter_map(|pair| pair.split_once('='));
    let query: BTreeMap<_, _> = pairs
        .map(|(name, value)| (name.to_owned(), decode(&value.replace('+', " "))))
        .collect();
    let is_listing = query.contains_key("list-type");
    let request = Request {
        method: if is_listing { "LIST" } else { method }.to_owned(),
        path: decode(path),
        query,
        headers,
    };
    Ok((request, body))
}

/// Undoes percent-encoding.
fn decode(text: &str) -> String {
    let mut chunks = text.split('%');
    let mut bytes = Vec::from(chunks.next().unwrap_or(""));
    for chunk in chunks {
        bytes.push(u8::from_str_radix(&chunk[..2], 16).expect("two digits"));
        bytes.extend(chunk[2..].bytes());
    }
    String::from_utf8(bytes).expect("UTF-8")
}
