//! The settings of the backups' client for S3. `tests/suites/moving.sh` makes whole backups, also over TLS.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;

use tests::process::{Server, free_port, until};

/// An endpoint on this machine that never answers, and its URL.
fn endpoint() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("a mode");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    (listener, url)
}

/// Writes a file of credentials, and answers its path.
fn credentials(dir: &Path, general: &str, of_s3: &str) -> String {
    let file = dir.join("credentials");
    let keys = "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=key";
    let text = format!("{keys}\nAWS_ENDPOINT_URL={general}\nAWS_ENDPOINT_URL_S3={of_s3}\n");
    fs::write(&file, text).expect("written");
    file.display().to_string()
}

fn options(credentials: &str) -> [&str; 4] {
    [
        "--backup-url",
        "s3://bucket",
        "--backup-credentials-file",
        credentials,
    ]
}

#[test]
fn the_endpoint_of_s3_wins_and_plain_http_needs_no_root_certificates() {
    let dir = tempfile::tempdir().expect("a directory");
    let ((general, general_url), (of_s3, s3_url)) = (endpoint(), endpoint());
    let file = credentials(dir.path(), &general_url, &s3_url);
    let nowhere = dir.path().join("missing").display().to_string();
    let environment = [
        ("SSL_CERT_FILE", nowhere.as_str()),
        ("SSL_CERT_DIR", nowhere.as_str()),
        ("NO_PROXY", "127.0.0.1"),
    ];
    let data = dir.path().join("data");
    let _server = Server::start_under(free_port(), &data, &options(&file), &environment);
    let (stream, _) = until("a request arrives", || of_s3.accept().ok());
    let mut request = String::new();
    BufReader::new(stream)
        .read_line(&mut request)
        .expect("a line");
    assert!(request.contains(" /bucket"), "{request}");
    assert!(general.accept().is_err());
}

#[test]
fn a_malformed_endpoint_of_s3_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_listener, url) = endpoint();
    let file = credentials(dir.path(), &url, url.trim_start_matches("http://"));
    let said = Server::refused(&dir.path().join("data"), &options(&file));
    assert!(said.contains("AWS_ENDPOINT_URL_S3 is malformed"), "{said}");
}
