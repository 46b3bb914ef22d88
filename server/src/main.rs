//! The program `tinykv-server`: reads its arguments, starts the log, and serves until it is told to stop.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use base::config::document;
use base::config::source::{self, Invocation};
use base::config::{AppendFsync, Config};
use base::process::arguments;
use base::process::bootstrap;
use base::process::open_files;
use base::process::pid_file::PidFile;
use base::process::privacy;
use base::process::version::TINYKV_VERSION;
use ops::playground::{self, PlaygroundArgs};
use ops::temporary::test_server;
use ops::transfer::backup::BackupTask;
use os::allocator;
use os::allocator::Mimalloc;
use os::logging::{self, LogLevel};
use os::system;
use server::COMMIT;
use server::net::unix_socket;
use server::server::ExitReason;

/// Chosen by measurement; see docs/design/memory.md.
#[global_allocator]
static ALLOCATOR: Mimalloc = Mimalloc;

fn main() -> ExitCode {
    allocator::set_up();
    let code = run().unwrap_or_else(|error| refuse(&error.to_string()));
    logging::flush();
    code
}

/// Does what the arguments ask for. An error says what is wrong with them.
fn run() -> anyhow::Result<ExitCode> {
    let mut args = arguments::own().iter().cloned().peekable();
    if args
        .next()
        .is_some_and(|program| test_server::is_named_by(&program))
    {
        return run_test_server(args);
    }
    let backup = args.next_if_eq("--backup");
    let task = backup.map(|_| BackupTask::parse(&mut args)).transpose()?;
    let mut args = args.collect();
    let request = match task {
        Some(_) => None,
        None => PlaygroundArgs::take(&mut args)?,
    };
    match source::from_args(args)? {
        Invocation::Help => print!("{}", document::usage()),
        Invocation::DefaultConfig => print!("{}", document::default_config()),
        Invocation::Version => println!("TinyKV server v={TINYKV_VERSION} sha={COMMIT}"),
        Invocation::Serve(config) => {
            return Ok(match (task, request) {
                (Some(task), _) => run_task(&task, &config),
                (None, Some(request)) => exit_code(playground::run(&request, &config.snapshot())),
                (None, None) => serve(*config),
            });
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn run_test_server(args: impl Iterator<Item = OsString>) -> anyhow::Result<ExitCode> {
    match source::from_test_server_args(args)? {
        Invocation::Help => print!("{}", document::usage()),
        Invocation::DefaultConfig => print!("{}", document::default_config()),
        Invocation::Version => println!("{}", test_server::version()),
        Invocation::Serve(config) => {
            let (config, _directory) = test_server::isolate(*config)?;
            return Ok(serve(config));
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn run_task(task: &BackupTask, config: &Config) -> ExitCode {
    let settings = config.snapshot();
    // Progress goes to the terminal, wherever the server's log is.
    let done = logging::start(LogLevel::default(), "")
        .map_err(anyhow::Error::msg)
        .and_then(|_| task.run(&settings, &server::server::registry(&settings)?));
    exit_code(done)
}

fn exit_code(done: anyhow::Result<()>) -> ExitCode {
    done.map_or_else(
        |error| refuse(&format!("{error:#}")),
        |()| ExitCode::SUCCESS,
    )
}

fn serve(config: Config) -> ExitCode {
    bootstrap::survive_hangup();
    let settings = config.snapshot();
    match logging::start(settings.loglevel, &settings.logfile) {
        Ok(level) => config.on_set("loglevel", move |settings| level.set(settings.loglevel)),
        Err(error) => return refuse(&error),
    }
    bootstrap::abort_on_panic(&settings, COMMIT);
    tracing::info!(
        "TinyKV {TINYKV_VERSION} ({COMMIT}) starts, process {}",
        std::process::id()
    );
    for notice in config.notices() {
        tracing::warn!("{notice}");
    }
    match settings.appendfsync {
        _ if settings.is_disposable => tracing::warn!(
            "this is a test server: nothing is kept. It starts empty in {}, and deletes that directory when it stops",
            settings.dir.display()
        ),
        _ if settings.memory_only => tracing::warn!(
            "memory-only yes: OK means that a majority of the nodes has a write in memory. If a majority crashes, or a single node without \
             a cluster, all keys can be lost"
        ),
        mode @ AppendFsync::Always => tracing::info!("{}", mode.promise()),
        mode => tracing::warn!("{}", mode.promise()),
    }
    if settings.disable_thp
        && let Err(error) = system::refuse_huge_pages()
    {
        tracing::warn!("disable-thp: cannot turn off transparent huge pages: {error}");
    }
    open_files::fit(&config);
    let _pid_file = PidFile::write(&settings.pidfile);
    match server::server::run(config) {
        Ok(ExitReason::Stopped) => {
            unix_socket::remove(&settings.unixsocket);
            ExitCode::SUCCESS
        }
        // The new process would not be a test server, and would open the configured directory.
        Ok(ExitReason::Restart) if settings.is_disposable => {
            refuse("a test server cannot restart, because it keeps nothing: start a new one")
        }
        Ok(ExitReason::Restart) => refuse(&start_again()),
        Err(error) => {
            tracing::error!("cannot serve: {error:#}");
            refuse(&format!("{error:#}"))
        }
    }
}

/// Replaces this process by a new one with the same arguments. Returns only on failure, with the reason.
fn start_again() -> String {
    logging::flush();
    let error = same_command().map_or_else(|error| error, |mut command| command.exec());
    format!("cannot restart automatically: {error}. Start the server again to continue")
}

fn same_command() -> io::Result<Command> {
    let mut command = arguments::command(arguments::own().get(1..).unwrap_or_default())?;
    if let Some(directives) = source::STANDARD_INPUT.get() {
        // Keep the directives off the disk: they may hold passwords.
        command.stdin(system::input_from_memory(directives)?);
    }
    Ok(command)
}

/// Prints the reason on the terminal, wherever the log goes, and returns failure.
fn refuse(reason: &str) -> ExitCode {
    eprintln!("tinykv-server: {reason}");
    // The playground repeats the whole message of a node.
    if let Some(advice) = privacy::advice_for(reason).filter(|it| !reason.contains(it)) {
        eprintln!("{advice}");
    }
    ExitCode::FAILURE
}
