//! This system's calls and the portable substitutes must behave alike.
#![expect(unsafe_code, reason = "mappings have no safe form")]

use std::fs::File;
use std::io::{self, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::{has_hung_up, native, portable, was_reset};

const LIMIT: Duration = Duration::from_secs(30);

fn connection() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let client = TcpStream::connect(listener.local_addr().expect("bound")).expect("a connection");
    (client, listener.accept().expect("the same").0)
}

#[tokio::test]
async fn a_disconnect_is_noticed_despite_unread_input() {
    async fn check(until_closed: impl AsyncFn(BorrowedFd<'_>) -> io::Result<()>) {
        for _ in 0..3 {
            let (mut client, server) = connection();
            client.write_all(b"PING\r\n").expect("sent");
            let early = timeout(Duration::from_millis(20), until_closed(server.as_fd())).await;
            early.expect_err("it is there");
            let (late, ()) = tokio::join!(timeout(LIMIT, until_closed(server.as_fd())), async {
                drop(client)
            });
            late.expect("it is gone").expect("watched");
            assert!(has_hung_up(server.as_fd()));
        }
    }
    check(native::until_closed).await;
    check(portable::until_closed).await;
}

#[tokio::test]
async fn only_a_client_that_no_longer_reads_resets() {
    let (client, mut server) = connection();
    client.shutdown(Shutdown::Write).expect("half closed");
    server.write_all(b"+OK\r\n").expect("sent");
    client.peek(&mut [0]).expect("received");
    assert!(!was_reset(server.as_fd()));

    let (client, mut server) = connection();
    drop(client);
    server.write_all(b"+OK\r\n").expect("sent");
    let reset = async {
        while !was_reset(server.as_fd()) {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(LIMIT, reset).await.expect("a reset");
}

#[test]
fn a_resized_mapping_keeps_its_bytes() {
    const MB: usize = 1 << 20;
    let (protection, flags) = (
        libc::PROT_READ | libc::PROT_WRITE,
        libc::MAP_PRIVATE | libc::MAP_ANONYMOUS,
    );
    for remap in [native::remap, portable::remap] {
        // SAFETY: each access stays within the mapping's current length.
        unsafe {
            let mut block = libc::mmap(std::ptr::null_mut(), MB, protection, flags, -1, 0);
            for (byte, old, new) in [(1, MB, 3 * MB), (2, 3 * MB, 3 * MB), (3, 3 * MB, MB)] {
                block.cast::<u8>().write_bytes(byte, old);
                assert_eq!(remap(block, old, 1 << 62), libc::MAP_FAILED);
                block = remap(block, old, new);
                let kept = std::slice::from_raw_parts(block.cast::<u8>(), old.min(new));
                assert!(kept == vec![byte; kept.len()]);
            }
            libc::munmap(block, MB);
        }
    }
}

#[test]
fn input_is_read_to_its_end_or_refused() {
    for input in [native::input_from_memory, portable::input_from_memory] {
        let file = File::from(input(b"port 1\n").expect("it fits"));
        assert_eq!(io::read_to_string(file).expect("read"), "port 1\n");
    }
    portable::input_from_memory(&vec![0; 4 << 20]).expect_err("too long");
}

#[test]
fn the_system_reports_memory_and_its_boot() {
    let resident = native::resident_bytes().expect("reported");
    assert!(resident > 100_000);
    assert!(native::machine_bytes() > Some(resident));
    assert!(portable::machine_bytes() > native::machine_bytes().map(|bytes| bytes / 2));
    assert_eq!(native::boot_id().expect("a UUID").trim().len(), 36);
}

#[test]
#[cfg(target_os = "linux")]
fn the_kernel_reports_huge_pages_as_disabled() {
    native::refuse_huge_pages().expect("the system has them");
    // SAFETY: reads a flag.
    let is_refused = unsafe { libc::prctl(libc::PR_GET_THP_DISABLE, 0, 0, 0, 0) };
    assert_eq!(is_refused, 1);
}
