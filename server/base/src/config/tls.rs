//! The TLS directives, for clients and for the links between nodes. [`os::tls`] loads the files.

use os::tls::{AuthClients, MetricsTls};

use super::directives::Directive;
use super::fields::{bool_of, choice_of, int_of, text_of};
use super::kind::Choice;

impl Choice for AuthClients {
    const NAMES: &'static [(&'static str, Self)] = &[
        ("no", Self::No),
        ("yes", Self::Yes),
        ("optional", Self::Optional),
    ];
}

impl Choice for MetricsTls {
    const NAMES: &'static [(&'static str, Self)] =
        &[("auto", Self::Auto), ("yes", Self::Yes), ("no", Self::No)];
}

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "tls-port",
        "0",
        int_of!(tls.port, 0, 65535),
        "The TCP port for client connections over TLS. `0` disables the port. To accept only TLS connections, also set `port 0`.",
    ),
    Directive::new(
        "tls-cert-file",
        "\"\"",
        text_of!(tls.cert_file, "a path"),
        "The certificate of this node, in PEM format. Put any intermediate certificates after it in the same file, or into \
         `tls-ca-cert-file`. The server reloads all certificate and key files when they change, and uses the new contents for new \
         connections.",
    )
    .per_node(),
    Directive::new(
        "tls-key-file",
        "\"\"",
        text_of!(tls.key_file, "a path"),
        "The private key for `tls-cert-file`, in PEM format. The key must be unencrypted, so protect the file with file permissions.",
    )
    .per_node(),
    Directive::new(
        "tls-client-cert-file",
        "\"\"",
        text_of!(tls.client_cert_file, "a path"),
        "The certificate that this node presents when it connects to another server. If the value is empty, the node presents \
         `tls-cert-file`.",
    )
    .per_node(),
    Directive::new(
        "tls-client-key-file",
        "\"\"",
        text_of!(tls.client_key_file, "a path"),
        "The private key for `tls-client-cert-file`.",
    )
    .per_node(),
    Directive::new(
        "tls-ca-cert-file",
        "\"\"",
        text_of!(tls.ca_cert_file, "a path"),
        "The certificates of the trusted certificate authorities (CAs), in PEM format. The certificates of clients and of other nodes \
         must be issued by one of these CAs. A self-signed certificate is trusted if exactly that certificate is in this file.",
    )
    .per_node(),
    Directive::new(
        "tls-ca-cert-dir",
        "\"\"",
        text_of!(tls.ca_cert_dir, "a path"),
        "A directory with the certificates of trusted certificate authorities. The server reads the files whose names end in `.pem`, \
         `.crt` or `.cer`, and the links that `openssl rehash` creates.",
    )
    .per_node(),
    Directive::new(
        "tls-auth-clients",
        "yes",
        choice_of!(tls.auth_clients, AuthClients),
        "Controls whether clients of `tls-port` must present a certificate (mutual TLS). With `optional`, a client can connect without a \
         certificate, but a client with an invalid certificate is rejected.",
    )
    .run_time(),
    Directive::new(
        "tls-cluster",
        "no",
        bool_of!(tls.cluster),
        "Requires TLS on the connections between nodes. Both sides present a certificate from a trusted certificate authority. A node \
         that has certificates uses TLS with every node that requires it, even if its own value is `no`. You can therefore change the \
         value to `yes` in a rolling restart.",
    ),
    Directive::new(
        "tls-replication",
        "no",
        bool_of!(tls.replication),
        "Makes `REPLICAOF` connect to the Redis primary over TLS. It also implies `tls-cluster yes`.",
    ),
    Directive::new(
        "tls-protocols",
        "\"\"",
        text_of!(tls.protocols, "names of versions"),
        "The allowed TLS versions. Specify `TLSv1.2`, `TLSv1.3`, or both inside one pair of quotes. An empty value allows both versions.",
    )
    .run_time(),
    Directive::new(
        "tls-ciphers",
        "\"\"",
        text_of!(tls.ciphers, "names of cipher suites"),
        "The allowed cipher suites for TLS 1.2, as an OpenSSL cipher list such as `HIGH:!AES128`. The list selects among the supported \
         suites, which are ECDHE with AES-GCM or ChaCha20, and other names are skipped. An empty value allows all supported suites.",
    )
    .run_time(),
    Directive::new(
        "tls-ciphersuites",
        "\"\"",
        text_of!(tls.ciphersuites, "names of cipher suites"),
        "The allowed cipher suites for TLS 1.3. Separate the names with colons. An empty value allows all supported suites.",
    )
    .run_time(),
    Directive::new(
        "tls-prefer-server-ciphers",
        "no",
        bool_of!(tls.prefer_server_ciphers),
        "Selects the cipher suite by the server's order of preference instead of the client's.",
    )
    .run_time(),
    Directive::new(
        "tls-session-caching",
        "yes",
        bool_of!(tls.session_caching),
        "Allows clients to resume a TLS session, which skips most of the handshake.",
    )
    .run_time(),
    Directive::new(
        "tls-session-cache-size",
        "20480",
        int_of!(tls.session_cache_size, 1, 1 << 24),
        "The maximum number of TLS sessions that the server caches for resumption.",
    )
    .run_time(),
    Directive::new(
        "tls-session-cache-timeout",
        "300",
        int_of!(tls.session_cache_timeout_seconds, 1, i32::MAX as u64),
        "The time, in seconds, for which a TLS session can be resumed.",
    )
    .run_time(),
];
