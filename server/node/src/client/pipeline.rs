//! A connection's input, parsed in place: requests are spans of one buffer. A *round* is the requests that are parsed and run together.

use std::io;
use std::time::Duration;

use bytes::buf::Limit;
use bytes::{Buf, BufMut as _, BytesMut};
use futures_util::FutureExt as _;
use os::allocator;
use parking_lot::Mutex;
use resp::{Limits, ProtocolError, Request, RequestParser};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::{Instant, timeout_at};

use crate::region::batch::MAX_BATCH_BYTES;
use crate::services::request_memory::Permit;

/// Requests that one round takes; the rest of a longer pipeline waits for the next. Bounds the spans kept per connection,
/// and for how long one connection keeps its thread.
const MAX_REQUESTS_PER_ROUND: usize = 1024;

/// The minimum free space for a read.
const READ_BYTES: usize = 16 << 10;

/// Bytes that an idle connection reads before it allocates a buffer. Most requests are shorter.
const FIRST_BYTES: usize = 64;

/// Most room that is reserved at once for a large argument, whatever length it announces.
const MAX_RESERVE_BYTES: usize = 1 << 20;

/// The room for each argument that follows a large one, such as `EX 10`, and the most room for all of them.
const OPTION_BYTES: usize = 32;
const MAX_OPTIONS_BYTES: usize = 512;

/// The most parsed requests whose memory is reused in the next round. The rest is freed.
const KEEP_REQUESTS: usize = 256;

/// After a round of more bytes than this, the memory of its parsed requests is freed.
const KEEP_PARSED_BYTES: usize = 64 << 10;

/// The size of an argument's span: its start and its length.
const SPAN_BYTES: usize = 2 * size_of::<usize>();

/// A buffer larger than this is freed when it is empty.
const KEEP_BYTES: usize = 64 << 10;

/// From this size on, a request needs a [`Permit`] to be received.
const LARGE_REQUEST_BYTES: usize = 64 << 10;

/// A large transaction counts as at least this size, because nothing announces its end.
const TRANSACTION_BYTES: usize = 1 << 20;

/// A client has this long to send a large request, and more for each byte that has come. A slower one goes on without its permit, so that it
/// delays no other client.
const SEND_TIME: Duration = Duration::from_millis(200);
const SEND_NS_PER_BYTE: u64 = 50;

/// The smallest receive window that a socket begins with.
const WINDOW_BYTES: usize = 60 << 10;

/// A client in the same zone refills the window within this time.
const REFILL_TIME: Duration = Duration::from_millis(1);

/// The arguments of one request, in the buffer that they arrived in.
pub(crate) type RequestArgs<'p> = resp::Arguments<'p>;

/// Received bytes and the requests found in them.
pub struct Pipeline {
    buffer: BytesMut,
    parser: RequestParser,
    /// Reused: the first `count` are of this round, each with the position where it begins.
    requests: Vec<(usize, Request)>,
    count: usize,
    consumed: usize,
    /// The buffer's largest capacity so far. The buffer keeps the memory of consumed bytes, but no longer reports it.
    held_bytes: usize,
    /// The connection is idle, and holds no buffer until something arrives.
    is_idle: bool,
    /// When the first request in the buffer, or its transaction, was admitted, if it is large.
    admitted_at: Option<Instant>,
    permit: Mutex<Option<Permit>>,
    /// The permit is for the bytes of [`Self::read_on`].
    has_read_on: bool,
    /// The memory of the commands since MULTI. They count as a part of the next request.
    pub queued_bytes: usize,
}

impl Pipeline {
    /// An empty pipeline, which refuses requests beyond `limits`.
    pub fn new(limits: Limits) -> Self {
        Self {
            buffer: BytesMut::new(),
            parser: RequestParser::new(limits),
            requests: Vec::new(),
            count: 0,
            consumed: 0,
            held_bytes: 0,
            is_idle: false,
            admitted_at: None,
            queued_bytes: 0,
            permit: Mutex::new(None),
            has_read_on: false,
        }
    }

    /// Reads what has arrived, as far as there is room; 0 at the end. Nothing is lost if the future is dropped.
    pub async fn receive(&mut self, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<usize> {
        if self.permit.get_mut().is_some()
            && let Some(deadline) = self.deadline()
        {
            let read = timeout_at(deadline, stream.read_buf(self.space()));
            match Box::pin(read).await {
                Ok(received) => return received,
                Err(_) => self.release_permit(),
            }
        }
        if !self.is_idle {
            return stream.read_buf(self.space()).await;
        }
        let mut first = [0; FIRST_BYTES];
        let received = stream.read(&mut first).await?;
        self.is_idle = false;
        self.space().extend_from_slice(&first[..received]);
        Ok(received)
    }

    /// Whether the last read has filled the buffer, and more of a pipeline could join the same batch.
    #[inline]
    pub fn may_read_on(&self) -> bool {
        self.buffer.len() == self.buffer.capacity()
            && self.buffer.len() < MAX_BATCH_BYTES
            && (self.admitted_at.is_none() || self.has_admitted_request())
    }

    /// Whether the large request that was admitted seems to have arrived. The permit for a whole batch may then replace its own.
    fn has_admitted_request(&self) -> bool {
        !self.has_read_on && self.queued_bytes == 0 && self.parser.needed(self.buffer.len()) == 1
    }

    /// Reads what else has arrived, up to the size of a batch, and returns the number of bytes. Each batch of writes waits for the disk and
    /// for the other nodes, so a pipeline should need few. `permit` is kept until the requests have run.
    pub fn read_on(&mut self, stream: &mut (impl AsyncRead + Unpin), permit: Permit) -> usize {
        let before = self.buffer.len();
        while self.may_read_on() {
            let mut room = self.room_in_batch();
            // After an error, the next read finds the connection closed.
            if !matches!(stream.read_buf(&mut room).now_or_never(), Some(Ok(1..))) {
                break;
            }
        }
        self.admit(permit);
        self.has_read_on = true;
        self.buffer.len() - before
    }

    /// After [`Self::read_on`]: whether the input seems to end only because the socket's receive window was full.
    #[inline]
    pub fn expects_more(&self) -> bool {
        self.has_read_on
            && (WINDOW_BYTES..MAX_BATCH_BYTES).contains(&self.buffer.len())
            && !self.buffer.ends_with(b"\r\n")
    }

    /// Waits briefly for the rest of a batch, and returns the number of bytes. The kernel widens the window only for a quick reader.
    pub async fn await_more(&mut self, stream: &mut (impl AsyncRead + Unpin)) -> usize {
        let (before, deadline) = (self.buffer.len(), Instant::now() + REFILL_TIME);
        while self.expects_more() {
            let read = timeout_at(deadline, stream.read_buf(&mut self.room_in_batch())).await;
            if !matches!(read, Ok(Ok(1..))) {
                break;
            }
        }
        self.buffer.len() - before
    }

    /// Room to read into, up to the size of a batch. A full buffer is doubled.
    fn room_in_batch(&mut self) -> Limit<&mut BytesMut> {
        let length = self.buffer.len();
        if length == self.buffer.capacity() {
            self.buffer.reserve(length.min(MAX_BATCH_BYTES - length));
            self.held_bytes = self.held_bytes.max(self.buffer.capacity());
        }
        (&mut self.buffer).limit(MAX_BATCH_BYTES - length)
    }

    /// Until when the client may keep its permit while it sends.
    fn deadline(&self) -> Option<Instant> {
        let received = (self.buffer.len() + self.queued_bytes) as u64;
        Some(self.admitted_at? + SEND_TIME + Duration::from_nanos(received * SEND_NS_PER_BYTE))
    }

    /// The likely size of the incomplete request, if it is large and not [admitted](Self::admit) yet. Call it between rounds.
    #[inline]
    pub fn bytes_to_admit(&self) -> Option<usize> {
        if self.buffer.is_empty() || self.admitted_at.is_some() {
            return None;
        }
        let known_bytes = self
            .buffer
            .len()
            .saturating_add(self.parser.needed(self.buffer.len()));
        // The remaining arguments are taken to be like the first ones.
        let known_args = 1 + self.requests.first().map_or(0, |(_, it)| it.len());
        let rest_bytes = (known_bytes / known_args).saturating_mul(self.parser.unknown_args());
        let known_bytes = known_bytes.saturating_add(self.queued_bytes);
        let least = if self.queued_bytes > 0 {
            TRANSACTION_BYTES
        } else {
            0
        };
        (known_bytes >= LARGE_REQUEST_BYTES)
            .then(|| known_bytes.saturating_add(rest_bytes).max(least))
    }

    /// Gives back the room of earlier requests, before the connection waits for a permit.
    pub fn shrink(&mut self) {
        if self.held_bytes > KEEP_BYTES.max(2 * self.buffer.len()) {
            self.reallocate(self.buffer.len());
        }
    }

    /// Forgets the requests before `at`, which becomes the first, and frees all memory that the rest of the round does not need.
    pub(super) fn release_before(&mut self, at: usize) {
        let done_bytes = self.requests[at].0;
        self.buffer.advance(done_bytes);
        self.requests.drain(..at);
        (self.count, self.consumed) = (self.count - at, self.consumed - done_bytes);
        for (start, _) in &mut self.requests[..self.count] {
            *start -= done_bytes;
        }
        // Otherwise a long pipeline would be copied for each of its commands.
        if self.capacity() > 2 * self.buffer.len() {
            self.reallocate(self.buffer.len());
        }
        // The parser continues an incomplete request in the place after them.
        let has_incomplete = self.consumed < self.buffer.len();
        self.requests
            .truncate(self.count + usize::from(has_incomplete));
        self.requests.shrink_to_fit();
    }

    /// The bytes that the incomplete request still needs, with room for a few short arguments at its end.
    fn wanted_bytes(&self) -> usize {
        let options = self.parser.unknown_args().saturating_mul(OPTION_BYTES);
        let needed = self.parser.needed(self.buffer.len());
        needed.saturating_add(options.min(MAX_OPTIONS_BYTES))
    }

    /// Ends the buffer just after a large argument, because doubling could leave half of it unused. Returns false unless the argument is
    /// most of the request and half of it has arrived: copying stays linear, and a client cannot claim much more memory than it has sent.
    fn fit_to_large_argument(&mut self) -> bool {
        let (length, wanted) = (self.buffer.len(), self.wanted_bytes());
        let fits = wanted <= length && self.parser.argument_len() >= KEEP_BYTES.max(length / 2);
        if fits && self.buffer.capacity() != length + wanted {
            self.reallocate(length + wanted);
        }
        fits
    }

    /// Moves the received bytes into a new buffer of this capacity.
    fn reallocate(&mut self, capacity: usize) {
        let mut buffer = BytesMut::with_capacity(capacity);
        buffer.extend_from_slice(&self.buffer);
        self.buffer = buffer;
        allocator::note_freed(std::mem::replace(&mut self.held_bytes, capacity));
    }

    /// Keeps the permit for the incomplete request.
    pub fn admit(&mut self, permit: Permit) {
        self.admitted_at = Some(Instant::now());
        *self.permit.get_mut() = Some(permit);
    }

    /// Lets another client send a large request. Call it before any wait that may not end soon.
    #[inline]
    pub fn release_permit(&self) {
        if self.admitted_at.is_some() {
            *self.permit.lock() = None;
        }
    }

    /// Frees an empty buffer until more input arrives.
    pub fn trim_buffers(&mut self) {
        if self.buffer.is_empty() {
            self.buffer = BytesMut::new();
            self.requests = Vec::new();
            allocator::note_freed(std::mem::take(&mut self.held_bytes));
            self.is_idle = true;
        }
    }

    /// The parser's limits, which may change between requests.
    pub fn limits_mut(&mut self) -> &mut Limits {
        self.parser.limits_mut()
    }

    /// The buffer to read into, with room reserved.
    pub fn space(&mut self) -> &mut BytesMut {
        let needed = self.parser.needed(self.buffer.len());
        // A buffer grows to twice its size: the end of a large request gets no more room than it needs.
        let least = match self.buffer.len() < KEEP_BYTES {
            true => READ_BYTES,
            false => READ_BYTES.min(needed),
        };
        if self.buffer.capacity() - self.buffer.len() < least && !self.fit_to_large_argument() {
            self.buffer
                .reserve(self.wanted_bytes().clamp(READ_BYTES, MAX_RESERVE_BYTES));
        }
        self.held_bytes = self.held_bytes.max(self.buffer.capacity());
        &mut self.buffer
    }

    /// Bytes received, those of the requests of this round included.
    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// Memory for received bytes, used or not.
    pub fn capacity(&self) -> usize {
        self.held_bytes.max(self.buffer.capacity())
    }

    /// Memory of the parsed arguments of this round; they are spans of the buffer, nothing is copied.
    pub fn spans_bytes(&self) -> usize {
        let requests = self.requests.iter().take(self.count);
        let arguments: usize = requests.map(|(_, request)| request.len()).sum();
        arguments * SPAN_BYTES
    }

    /// Parses up to `most` requests. After an error, the requests before it are still available.
    pub fn parse(&mut self, most: usize) -> Result<(), ProtocolError> {
        debug_assert_eq!(
            (self.count, self.consumed),
            (0, 0),
            "the last round is finished"
        );
        while self.count < most.min(MAX_REQUESTS_PER_ROUND) && self.consumed < self.buffer.len() {
            if self.count == self.requests.len() {
                self.requests.push((0, Request::new()));
            }
            let (start, request) = &mut self.requests[self.count];
            *start = self.consumed;
            match self.parser.parse(&self.buffer[self.consumed..], request)? {
                Some(bytes) => {
                    self.consumed += bytes;
                    self.count += usize::from(!request.is_empty());
                }
                None => break,
            }
        }
        Ok(())
    }

    /// Requests of this round.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether this round has no request.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The arguments of a request of this round.
    pub fn args(&self, nth: usize) -> RequestArgs<'_> {
        let (start, request) = &self.requests[nth];
        request.args(&self.buffer[*start..])
    }

    /// Replaces `args` with the arguments of a request of this round. A loop saves a move of them that way.
    #[inline]
    pub(crate) fn read_args<'p>(&'p self, nth: usize, args: &mut RequestArgs<'p>) {
        let (start, request) = &self.requests[nth];
        args.clear();
        for arg in request.iter(&self.buffer[*start..]) {
            args.push(arg);
        }
    }

    /// Forgets the requests of this round; true if more bytes wait.
    pub fn finish(&mut self) -> bool {
        let parsed = self.count > 0 || self.consumed > 0;
        if parsed
            && self.admitted_at.is_some()
            && !self.has_read_on
            && (self.queued_bytes == 0 || self.deadline() < Some(Instant::now()))
        {
            self.admitted_at = None;
            *self.permit.get_mut() = None;
        }
        match self.consumed == self.buffer.len() {
            // The next read then finds all its room, and need not reclaim it.
            true => self.buffer.clear(),
            false => self.buffer.advance(self.consumed),
        }
        if self.consumed > KEEP_PARSED_BYTES {
            // An idle connection does not keep what its largest request took.
            let done = self.requests.iter_mut().take(self.count);
            done.for_each(|(_, request)| request.clear());
        }
        if !self.buffer.is_empty() && self.count < self.requests.len() {
            // The parser has put the first arguments of an incomplete request here. It continues with that request next.
            self.requests.swap(0, self.count);
        }
        self.requests.truncate(KEEP_REQUESTS);
        (self.count, self.consumed) = (0, 0);
        if self.buffer.is_empty() && self.held_bytes > KEEP_BYTES {
            self.buffer = BytesMut::new();
            allocator::note_freed(self.held_bytes);
            self.held_bytes = 0;
        }
        let has_more = parsed && !self.buffer.is_empty();
        if self.has_read_on && !has_more {
            // An incomplete request that is large needs a permit of its own size.
            (self.has_read_on, self.admitted_at) = (false, None);
            *self.permit.get_mut() = None;
            if !self.fit_to_large_argument() {
                self.shrink();
            }
        }
        has_more
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use resp::Limits;
    use tokio::io::AsyncWriteExt as _;
    use tokio::sync::Semaphore;

    use super::{MAX_BATCH_BYTES, MAX_REQUESTS_PER_ROUND, Pipeline, READ_BYTES, WINDOW_BYTES};

    /// What a connection does with bytes that arrive in two parts. With `releases`, each command waits.
    fn run(parts: [&[u8]; 2], releases: bool) -> Vec<Vec<Vec<u8>>> {
        let mut pipeline = Pipeline::new(Limits::default());
        let mut commands = Vec::new();
        for part in parts {
            pipeline.space().extend_from_slice(part);
            loop {
                pipeline.parse(usize::MAX).expect("well-formed");
                let ran = pipeline.len();
                for mut nth in 0..ran {
                    if releases {
                        pipeline.release_before(nth.min(1));
                        assert!(pipeline.capacity() <= 2 * pipeline.buffered());
                        nth = 0;
                    }
                    commands.push(pipeline.args(nth).iter().map(|arg| arg.to_vec()).collect());
                }
                if !pipeline.finish() || ran == 0 {
                    break;
                }
            }
        }
        commands
    }

    #[tokio::test]
    async fn a_long_pipeline_is_read_a_batch_at_a_time_under_a_permit() {
        let set = format!(
            "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1000\r\n{}\r\n",
            "v".repeat(1000)
        );
        let (input, room) = (set.repeat(1000), Arc::new(Semaphore::new(1)));
        let (mut stream, mut pipeline) = (input.as_bytes(), Pipeline::new(Limits::default()));
        let mut rounds = Vec::new();
        while pipeline.receive(&mut stream).await.expect("a slice") > 0 {
            assert!(pipeline.may_read_on());
            let permit = Arc::clone(&room).try_acquire_owned();
            pipeline.read_on(&mut stream, permit.expect("the last one is returned"));
            assert!(pipeline.buffered() <= MAX_BATCH_BYTES);
            pipeline.parse(usize::MAX).expect("well-formed");
            rounds.push(pipeline.len());
            while pipeline.finish() {
                assert_eq!(room.available_permits(), 0);
                pipeline.parse(usize::MAX).expect("well-formed");
            }
            assert!(pipeline.capacity() <= READ_BYTES);
        }
        assert_eq!((rounds.len(), rounds.iter().sum::<usize>()), (4, 1000));
    }

    #[tokio::test]
    async fn a_batch_is_filled_through_a_narrow_window() {
        let set = format!(
            "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$9000\r\n{}\r\n",
            "v".repeat(9000)
        );
        let (mut client, mut stream) = tokio::io::duplex(WINDOW_BYTES);
        tokio::spawn(async move { client.write_all(set.repeat(100).as_bytes()).await });
        tokio::time::pause();
        let (mut pipeline, room) = (
            Pipeline::new(Limits::default()),
            Arc::new(Semaphore::new(1)),
        );
        pipeline.receive(&mut stream).await.expect("bytes");
        pipeline.read_on(
            &mut stream,
            room.try_acquire_owned().expect("there is room"),
        );
        assert_eq!(
            (pipeline.buffered(), pipeline.expects_more()),
            (WINDOW_BYTES, true)
        );
        pipeline.await_more(&mut stream).await;
        assert_eq!(pipeline.buffered(), MAX_BATCH_BYTES);
    }

    #[tokio::test]
    async fn large_requests_share_a_batch() {
        let echo = format!("*2\r\n$4\r\nECHO\r\n$100000\r\n{}\r\n", "v".repeat(100_000));
        let (input, room) = (echo.repeat(20), Arc::new(Semaphore::new(2)));
        let permit = || {
            Arc::clone(&room)
                .try_acquire_owned()
                .expect("earlier ones are returned")
        };
        let (mut stream, mut pipeline) = (input.as_bytes(), Pipeline::new(Limits::default()));
        let mut rounds = 0;
        while !stream.is_empty() {
            if pipeline.bytes_to_admit().is_some() {
                pipeline.admit(permit());
            }
            pipeline.receive(&mut stream).await.expect("a slice");
            if pipeline.may_read_on() {
                pipeline.read_on(&mut stream, permit());
            }
            loop {
                pipeline.parse(usize::MAX).expect("well-formed");
                rounds += usize::from(!pipeline.is_empty());
                if !pipeline.finish() {
                    break;
                }
            }
        }
        assert!(rounds <= 10, "{rounds}");
    }

    #[test]
    fn a_pipeline_may_be_split_anywhere() {
        let bytes = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$2\r\n11\r\n*2\r\n$3\r\nGET\r\n$1\r\nb\r\nPING \"x y\"\r\n\r\n\
            *4\r\n$3\r\nSET\r\n$1\r\nc\r\n$0\r\n\r\n$2\r\nNX\r\n*1\r\n$4\r\nPING\r\n";
        let whole = run([bytes, b""], false);
        let names: Vec<_> = whole.iter().map(|args| args.len()).collect();
        assert_eq!(names, [3, 2, 2, 4, 1]);
        for at in 0..=bytes.len() {
            let (first, second) = bytes.split_at(at);
            for releases in [false, true] {
                assert_eq!(run([first, second], releases), whole, "split at {at}");
            }
        }
    }

    /// The unused bytes of the buffer after an incomplete request has arrived, for several sizes of its parts.
    async fn spare_bytes(request: &str) -> Vec<usize> {
        let (room, mut spare) = (Arc::new(Semaphore::new(2)), Vec::new());
        for part_bytes in [7_000, 100_000, request.len()] {
            let mut pipeline = Pipeline::new(Limits::default());
            for mut part in request.as_bytes().chunks(part_bytes) {
                while !part.is_empty() {
                    pipeline.receive(&mut part).await.expect("bytes");
                    if pipeline.may_read_on() {
                        let permit = Arc::clone(&room).try_acquire_owned();
                        pipeline.read_on(&mut part, permit.expect("there is room"));
                    }
                    pipeline.parse(usize::MAX).expect("well-formed");
                    pipeline.finish();
                }
            }
            spare.push(pipeline.capacity() - pipeline.buffered());
        }
        spare
    }

    #[tokio::test]
    async fn a_large_request_takes_little_more_than_its_bytes() {
        for length in [128 << 10, 300_000, 1 << 20, 3 << 20] {
            let request = format!("*2\r\n$4\r\nECHO\r\n${length}\r\n{}", "v".repeat(length));
            assert_eq!(spare_bytes(&request).await, ["\r\n".len(); 3], "{length}");
        }
    }

    #[tokio::test]
    async fn options_after_a_large_value_do_not_double_the_buffer() {
        for length in [300_000, 1 << 20, 3 << 20] {
            let value = "v".repeat(length);
            let request = format!(
                "*5\r\n$3\r\nSET\r\n$1\r\nk\r\n${length}\r\n{value}\r\n$2\r\nEX\r\n$4\r\n3600"
            );
            let spare = spare_bytes(&request).await;
            assert!(
                spare.iter().all(|it| *it < READ_BYTES),
                "{length}: {spare:?}"
            );
        }
    }

    #[tokio::test]
    async fn an_idle_connection_holds_nothing() {
        let mut pipeline = Pipeline::new(Limits::default());
        let value = "v".repeat(100);
        let request = format!("SET key {value}\r\n");
        for _ in 0..2 {
            let mut stream = request.as_bytes();
            while pipeline.is_empty() {
                pipeline.receive(&mut stream).await.expect("bytes");
                pipeline.parse(usize::MAX).expect("well-formed");
            }
            assert_eq!(*pipeline.args(0), [b"SET", b"key", value.as_bytes()]);
            assert!(pipeline.capacity() > 0);
            pipeline.finish();
            pipeline.trim_buffers();
            assert_eq!(pipeline.capacity(), 0);
        }
    }

    #[test]
    fn the_buffer_of_a_large_request_is_freed() {
        for rest in [&b"PING\r\n"[..], b""] {
            let value = vec![b'v'; 1 << 20];
            let mut bytes = b"*2\r\n$4\r\nECHO\r\n$1048576\r\n".to_vec();
            bytes.extend_from_slice(&value);
            bytes.extend_from_slice(b"\r\n");
            bytes.extend_from_slice(rest);
            let mut pipeline = Pipeline::new(Limits::default());
            let mut sent = &bytes[..];
            while !sent.is_empty() {
                let space = pipeline.space();
                let part = sent.len().min(space.capacity() - space.len());
                space.extend_from_slice(&sent[..part]);
                sent = &sent[part..];
            }
            // One request a round, as before a password is given.
            while pipeline.parse(1).is_ok() && !pipeline.is_empty() {
                pipeline.finish();
            }
            assert_eq!(pipeline.capacity(), 0);
        }
    }

    #[test]
    fn a_long_pipeline_takes_several_rounds() {
        let count = 2 * MAX_REQUESTS_PER_ROUND + 2;
        let one = b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n";
        let bytes = one.repeat(count);
        let cut = MAX_REQUESTS_PER_ROUND * one.len() + one.len() / 2;
        for at in [0, cut, cut + one.len()] {
            let commands = run([&bytes[..at], &bytes[at..]], false);
            assert_eq!(commands.len(), count);
            assert!(
                commands
                    .iter()
                    .all(|args| *args == [b"GET".to_vec(), b"k".to_vec()])
            );
        }
    }
}
