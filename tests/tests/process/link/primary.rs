//! The imitation: as much of a Redis primary as a replica and RAFT.SWITCH see.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;

use bytes::BytesMut;
use keyspace::rdb::dump_functions;
use parking_lot::{Mutex, MutexGuard};
use tests::process::until;

const STREAM_ID: &str = "0123456789012345678901234567890123456789";

type Replies = Vec<(&'static str, Vec<u8>)>;

#[derive(Default)]
pub(super) struct State {
    /// The first nine bytes of the RDB file. `None`: those of Redis 7.0.
    pub(super) header: Option<&'static str>,
    /// The file breaks off after its header, until a replica has announced this version.
    pub(super) needs_version: Option<&'static str>,
    /// The records of the RDB file.
    pub(super) records: Vec<u8>,
    /// Commands that begin like this get an error.
    pub(super) refuses: Vec<&'static str>,
    /// Commands that begin like this get this reply, and have no effect. An empty reply closes the connection.
    pub(super) replies: Replies,
    /// These become [`Self::replies`] after a command that begins like this.
    pub(super) replies_after: Option<(&'static str, Replies)>,
    /// The replication id. `None`: the usual one.
    pub(super) stream_id: Option<&'static str>,
    /// At a command that begins like this, a write gets in first. Replicas get it at [`Primary::deliver`].
    pub(super) writes_at: Option<&'static str>,
    /// The lines of INFO modules.
    pub(super) modules: &'static str,
    /// It has `json-auto-create-deep-paths yes`.
    pub(super) creates_json_paths: bool,
    pub(super) sentinels: usize,
    pub(super) is_paused: bool,
    pub(super) is_fenced: bool,
    pub(super) takes_writes_as_replica: bool,
    /// The reply to CLUSTER NODES.
    pub(super) cluster_nodes: String,
    /// The other nodes take it for dead.
    pub(super) has_failed: bool,
    pub(super) min_replicas: u64,
    pub(super) libraries: Vec<String>,
    /// The greatest offset that a replica has acknowledged.
    pub(super) acknowledged: usize,
    /// All commands but acknowledgements. An empty line is an empty command.
    pub(super) heard: Vec<String>,
    stream: BytesMut,
    delivered: usize,
    replicas: Vec<TcpStream>,
    has_ended: bool,
}

pub(super) struct Primary {
    pub(super) port: u16,
    state: Arc<Mutex<State>>,
}

impl Primary {
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            let sockets = listener.incoming().flatten();
            for socket in sockets.take_while(|_| !shared.lock().has_ended) {
                let state = Arc::clone(&shared);
                std::thread::spawn(move || serve(&socket, &state));
            }
        });
        Self { port, state }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Sends commands, separated by `;`, to the replicas at once. Returns the offset behind them.
    pub(super) fn write(&self, commands: &str) -> usize {
        for command in commands.split("; ") {
            self.state().append(command);
        }
        self.deliver()
    }

    /// Like [`Self::write`], for commands that are encoded already.
    pub(super) fn write_bytes(&self, commands: &[u8]) -> usize {
        self.state().stream.extend_from_slice(commands);
        self.deliver()
    }

    pub(super) fn deliver(&self) -> usize {
        let state = &mut *self.state();
        let news = &state.stream[state.delivered..];
        state.replicas.retain_mut(|it| it.write_all(news).is_ok());
        state.delivered = state.stream.len();
        state.delivered
    }

    pub(super) fn hang_up(&self) {
        for replica in self.state().replicas.drain(..) {
            let _ = replica.shutdown(Shutdown::Both);
        }
    }

    /// How many commands began with `start`.
    pub(super) fn count(&self, start: &str) -> usize {
        let state = self.state();
        let heard = state.heard.iter();
        heard.filter(|it| it.starts_with(start)).count()
    }

    pub(super) fn wait(&self, what: &str, holds: impl Fn(&State) -> bool) {
        until(what, || holds(&self.state()).then_some(()));
    }
}

impl Drop for Primary {
    fn drop(&mut self) {
        self.state().has_ended = true;
        // Wakes the listener.
        let _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

/// A string of an RDB file, below 64 bytes.
pub(super) fn rdb_string(text: &str) -> Vec<u8> {
    assert!(text.len() < 64);
    [&[text.len() as u8], text.as_bytes()].concat()
}

fn serve(mut socket: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let mut lines = BufReader::new(socket).lines();
    while let Some(head) = lines.next().transpose()? {
        let count: usize = head.trim_start_matches('*').parse().unwrap_or(0);
        let words = lines.by_ref().take(2 * count).skip(1).step_by(2);
        let command = words.collect::<io::Result<Vec<_>>>()?.join(" ");
        let mut state = state.lock();
        let reply = state.answer(&command, socket)?;
        if let Some((_, replies)) = state.replies_after.take_if(|it| command.starts_with(it.0)) {
            state.replies = replies;
        }
        socket.write_all(&reply)?;
    }
    Ok(())
}

impl State {
    fn append(&mut self, command: &str) {
        resp::encode_command(&command.split(' ').collect::<Vec<_>>(), &mut self.stream);
    }

    fn answer(&mut self, command: &str, socket: &TcpStream) -> io::Result<Vec<u8>> {
        if let Some(offset) = command.strip_prefix("REPLCONF ACK ") {
            self.acknowledged = self.acknowledged.max(offset.parse().expect("an offset"));
            return Ok(Vec::new());
        }
        self.heard.push(command.to_owned());
        if self.refuses.iter().any(|start| command.starts_with(start)) {
            return Ok(b"-ERR unknown command\r\n".to_vec());
        }
        if let Some((_, reply)) = self.replies.iter().find(|it| command.starts_with(it.0)) {
            if reply.is_empty() {
                socket.shutdown(Shutdown::Both)?;
            }
            return Ok(reply.clone());
        }
        let writes = self.writes_at.take_if(|start| command.starts_with(*start));
        if writes.is_some() {
            self.append("INCR late");
        }
        match command.split(' ').collect::<Vec<_>>()[..] {
            [""] => return Ok(Vec::new()),
            ["PSYNC", ..] | ["SYNC"] => return self.attach(command, socket),
            ["INFO"] | ["INFO", "modules"] if !self.modules.is_empty() => {
                return Ok(bulk(format!("# Modules\r\n{}", self.modules).as_bytes()));
            }
            ["INFO", _] => return Ok(self.info()),
            ["PUBSUB", ..] => return Ok(format!("*2\r\n$1\r\nc\r\n:{}\r\n", self.sentinels).into()),
            ["ACL", "LIST"] => {
                let default = bulk(b"user default on nopass ~* &* +@all");
                return Ok([b"*1\r\n".to_vec(), default].concat());
            }
            ["CLUSTER", "NODES"] => return Ok(bulk(self.cluster_nodes.as_bytes())),
            ["FUNCTION", "DUMP"] => {
                return Ok(bulk(&dump_functions(
                    self.libraries.iter().map(String::as_bytes),
                )));
            }
            ["CONFIG", "GET", name @ "json-auto-create-deep-paths"] if self.creates_json_paths => {
                return Ok([b"*2\r\n".to_vec(), bulk(name.as_bytes()), bulk(b"yes")].concat());
            }
            ["CONFIG", "GET", name] => {
                let value = if name.ends_with("lag") {
                    10
                } else {
                    self.min_replicas
                };
                let pair = [bulk(name.as_bytes()), bulk(value.to_string().as_bytes())];
                return Ok([b"*2\r\n".to_vec(), pair.concat()].concat());
            }
            ["CONFIG", "SET", _, value] => self.min_replicas = value.parse().expect("a number"),
            ["REPLCONF", "version", version] => {
                self.needs_version.take_if(|it| *it == version);
            }
            ["CLIENT", verb, ..] => self.is_paused = verb == "PAUSE",
            ["REPLICAOF", _, port] => self.is_fenced = port == "0",
            _ => {}
        }
        Ok(b"+OK\r\n".to_vec())
    }

    fn attach(&mut self, command: &str, mut socket: &TcpStream) -> io::Result<Vec<u8>> {
        self.replicas.push(socket.try_clone()?);
        let id = self.stream_id.unwrap_or(STREAM_ID);
        if let Some(next) = command.strip_prefix(&format!("PSYNC {id} ")) {
            let from = next.parse::<usize>().expect("an offset") - 1;
            return Ok([b"+CONTINUE\r\n", &self.stream[from..self.delivered]].concat());
        }
        let offset = self.delivered.to_string();
        let mut file = self.header.unwrap_or("REDIS0010").as_bytes().to_vec();
        for (name, value) in [("repl-id", id), ("repl-offset", &offset)] {
            file.extend([vec![0xfa], rdb_string(name), rdb_string(value)].concat());
        }
        // A checksum of zero is not checked.
        file.extend([&self.records[..], &[0xff], &[0; 8]].concat());
        let head = match command {
            "SYNC" => format!("${}\r\n", file.len()),
            _ => format!("+FULLRESYNC {id} {offset}\r\n${}\r\n", file.len()),
        };
        if self.needs_version.is_some() {
            socket.write_all(&[head.as_bytes(), &file[..9]].concat())?;
            socket.shutdown(Shutdown::Both)?;
            return Ok(Vec::new());
        }
        Ok([head.into_bytes(), file].concat())
    }

    fn info(&self) -> Vec<u8> {
        let role = match self.is_fenced {
            true => "slave\r\nmaster_port:0",
            false => "master",
        };
        let text = format!(
            "role:{role}\r\nslave_read_only:{}\r\nmaster_replid:{}\r\nmaster_repl_offset:{}\r\n",
            u8::from(!self.takes_writes_as_replica),
            self.stream_id.unwrap_or(STREAM_ID),
            self.stream.len()
        );
        bulk(text.as_bytes())
    }
}

pub(super) fn bulk(bytes: &[u8]) -> Vec<u8> {
    [format!("${}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat()
}
