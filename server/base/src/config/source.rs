//! Where values come from: files with `include`, standard input, the command line. Later ones win.

use std::ffi::OsString;
use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use super::overlay::Overlay;
use super::settings::Settings;
use super::settle::settle;
use super::{Config, advice, include, lines, text};

/// The deepest nesting of includes. Deeper nesting counts as a cycle.
const INCLUDE_DEPTH_MAX: usize = 16;

/// The directive that reads other files at its position.
const INCLUDE: &str = "include";

/// The directives that were read from standard input, for a process that starts itself again.
pub static STANDARD_INPUT: OnceLock<Vec<u8>> = OnceLock::new();

/// What the command line asks for.
#[derive(Debug)]
pub enum Invocation {
    /// Serve with this configuration.
    Serve(Box<Config>),
    /// Print the usage.
    Help,
    /// Print the version.
    Version,
    /// Print `tinykv.conf`.
    DefaultConfig,
}

/// All mistakes in a configuration. `Display` prints one line for each, with its place.
#[derive(Debug)]
pub struct ConfigError(Vec<Complaint>);

impl std::error::Error for ConfigError {}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [only] = self.0.as_slice() {
            return only.fmt(f);
        }
        write!(f, "the configuration has {} mistakes:", self.0.len())?;
        self.0.iter().try_for_each(|one| write!(f, "\n  {one}"))
    }
}

/// One mistake.
#[derive(Debug, thiserror::Error)]
#[error("{origin}: {reason}")]
pub(super) struct Complaint {
    pub(super) origin: ConfigOrigin,
    pub(super) reason: String,
}

/// Where a directive was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ConfigOrigin {
    CommandLine,
    File(PathBuf),
    Line {
        file: PathBuf,
        number: usize,
        text: String,
    },
    Together,
}

impl fmt::Display for ConfigOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CommandLine => f.write_str("command line"),
            Self::File(file) => write!(f, "{}", file.display()),
            Self::Line { file, number, text } => {
                write!(f, "{}, line {number}: '{text}'", file.display())
            }
            Self::Together => f.write_str("configuration"),
        }
    }
}

impl ConfigOrigin {
    pub(super) fn error(self, reason: impl Into<String>) -> Complaint {
        Complaint {
            origin: self,
            reason: reason.into(),
        }
    }
}

/// One directive as given.
pub(super) struct Assignment {
    pub(super) name: String,
    pub(super) words: Vec<String>,
    pub(super) origin: ConfigOrigin,
}

/// The input read so far. Reading goes on after a mistake, so that all mistakes are reported at once.
#[derive(Default)]
struct ConfigReader {
    assignments: Vec<Assignment>,
    complaints: Vec<Complaint>,
    /// Stops all further includes: a cycle through wildcards would take exponential time.
    has_circle: bool,
    is_disposable: bool,
}

/// Reads the arguments after the program's name: `[file | -] [--name value...]... [-]`, as redis-server has them.
pub fn from_args(args: impl IntoIterator<Item = OsString>) -> Result<Invocation, ConfigError> {
    read_args(ConfigReader::default(), args)
}

/// Like [`from_args`], for `tinykv-test-server`.
pub fn from_test_server_args(
    args: impl IntoIterator<Item = OsString>,
) -> Result<Invocation, ConfigError> {
    let reading = ConfigReader {
        is_disposable: true,
        ..ConfigReader::default()
    };
    read_args(reading, args)
}

fn read_args(
    mut reading: ConfigReader,
    args: impl IntoIterator<Item = OsString>,
) -> Result<Invocation, ConfigError> {
    let args: Result<Vec<_>, _> = args.into_iter().map(OsString::into_string).collect();
    let args = args.map_err(|arg| {
        let complaint = ConfigOrigin::CommandLine.error(format!("{arg:?} is not UTF-8"));
        ConfigError(vec![complaint])
    })?;
    if let [only] = args.as_slice() {
        match only.as_str() {
            "-h" | "--help" => return Ok(Invocation::Help),
            "-v" | "-V" | "--version" => return Ok(Invocation::Version),
            "--default-config" => return Ok(Invocation::DefaultConfig),
            _ => {}
        }
    }
    let (file, options) = match args.split_first() {
        Some((first, rest)) if !first.starts_with('-') => (Some(absolute(first)), rest),
        _ => (None, args.as_slice()),
    };
    if let Some(file) = &file {
        reading.file(file, 0);
    }
    if options.iter().any(|option| option == "-") {
        reading.standard_input();
    }
    reading.options(options);
    Ok(Invocation::Serve(Box::new(reading.settle(file)?)))
}

/// Makes a path absolute. Without a working directory the path stays as it is; reading it then fails with an error.
fn absolute(file: &str) -> PathBuf {
    std::path::absolute(file).unwrap_or_else(|_| file.into())
}

/// The values that a file alone gives, for CONFIG REWRITE.
pub(super) fn read_settings(file: &Path) -> Result<Settings, ConfigError> {
    let mut reading = ConfigReader::default();
    reading.file(file, 0);
    let settled = settle(&reading.assignments, false);
    reading.complaints.extend(settled.complaints);
    match reading.complaints.is_empty() {
        true => Ok(settled.settings),
        false => Err(ConfigError(reading.complaints)),
    }
}

impl ConfigReader {
    /// The configuration that all input gives.
    fn settle(mut self, file: Option<PathBuf>) -> Result<Config, ConfigError> {
        let settled = settle(&self.assignments, self.is_disposable);
        let contradiction = settled.contradiction(&self.assignments);
        self.complaints.extend(settled.complaints);
        self.complaints.extend(contradiction);
        if !self.complaints.is_empty() {
            return Err(ConfigError(self.complaints));
        }
        let overlay = Overlay::of(&self.assignments, &settled.settings);
        let config = Config::from_parts(settled.settings, file, settled.notices);
        *config.overlay.lock() = overlay;
        Ok(config)
    }

    /// `--name value...`: the values reach up to the next word that begins with `--`. Redis joins the words to lines, so one of
    /// them may be a whole line: `"--maxmemory 100mb"`. `--name=value` is the same as `--name value`.
    fn options(&mut self, options: &[String]) {
        let mut given: Vec<Assignment> = Vec::new();
        // After a word that is not a valid option, its values are not reported as further mistakes.
        let mut is_lost = false;
        for option in options.iter().filter(|option| *option != "-") {
            if let Some(line) = option.strip_prefix("--").filter(|name| !name.is_empty()) {
                let words = name_and_value(line).or_else(|| lines::split(line));
                let words = words.filter(|words| !words.is_empty());
                is_lost = words.is_none();
                match words {
                    Some(mut words) => given.push(Assignment {
                        name: words.remove(0),
                        words,
                        origin: ConfigOrigin::CommandLine,
                    }),
                    None => self.complain(
                        ConfigOrigin::CommandLine,
                        format!("{option}: unbalanced quotes"),
                    ),
                }
            } else if is_lost {
            } else if let Some(last) = given.last_mut() {
                last.words.push(option.clone());
            } else {
                is_lost = true;
                let text = format!(
                    "'{option}' is not expected here; the configuration file comes first, then --name value or --name=value (see --help)"
                );
                self.complain(ConfigOrigin::CommandLine, text);
            }
        }
        for assignment in given {
            if assignment.name.eq_ignore_ascii_case(INCLUDE) {
                self.included(&assignment.words, 0, &ConfigOrigin::CommandLine);
            } else {
                self.assignments.push(assignment);
            }
        }
    }

    fn complain(&mut self, origin: ConfigOrigin, reason: impl Into<String>) {
        self.complaints.push(origin.error(reason));
    }

    fn file(&mut self, file: &Path, depth: usize) {
        match std::fs::read(file) {
            Ok(bytes) => self.text(file, &bytes, depth),
            Err(error) => self.complain(
                ConfigOrigin::File(file.to_owned()),
                format!("cannot read the configuration file: {error}"),
            ),
        }
    }

    fn standard_input(&mut self) {
        let mut bytes = Vec::new();
        let name = Path::new("standard input");
        match std::io::stdin().read_to_end(&mut bytes) {
            Ok(_) => self.text(name, STANDARD_INPUT.get_or_init(|| bytes), 0),
            Err(error) => self.complain(ConfigOrigin::File(name.into()), error.to_string()),
        }
    }

    /// Reads the files that a directive at `origin` names.
    fn included(&mut self, paths: &[String], depth: usize, origin: &ConfigOrigin) {
        for file in paths.iter().flat_map(|path| include::files(path)) {
            if self.has_circle {
                return;
            }
            let before = self.complaints.len();
            self.file(&file, depth + 1);
            // A wrong line reports its own position. An unreadable file is reported at the line that includes it.
            for complaint in &mut self.complaints[before..] {
                if matches!(&complaint.origin, ConfigOrigin::File(_)) {
                    complaint.reason = complaint.to_string();
                    complaint.origin = origin.clone();
                }
            }
        }
    }

    fn text(&mut self, file: &Path, bytes: &[u8], depth: usize) {
        let text = match text::read(bytes) {
            Ok(text) => text,
            Err(reason) => return self.complain(ConfigOrigin::File(file.to_owned()), reason),
        };
        for (position, line) in text.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let origin = |text: &str| ConfigOrigin::Line {
                file: file.to_owned(),
                number: position + 1,
                text: text.to_owned(),
            };
            let Some(words) = lines::split(line) else {
                // The rest of the line may be a secret, so only its name is shown.
                let name = line.split_ascii_whitespace().next().unwrap_or_default();
                let reason = match line.contains(" #") {
                    true => format!("unbalanced quotes; {}", advice::COMMENT),
                    false => "unbalanced quotes, or not UTF-8".to_owned(),
                };
                self.complain(origin(name), reason);
                continue;
            };
            let Some((name, words)) = words.split_first() else {
                continue;
            };
            if !name.eq_ignore_ascii_case(INCLUDE) {
                self.assignments.push(Assignment {
                    name: name.clone(),
                    words: words.to_vec(),
                    origin: origin(name),
                });
            } else if depth == INCLUDE_DEPTH_MAX {
                let text = "files include each other too deeply; check for a loop of include lines";
                self.complain(origin(line), text);
                self.has_circle = true;
            } else {
                self.included(words, depth, &origin(line));
            }
        }
    }
}

/// Splits `name=value` into two words. An equals sign later in the line belongs to the value: `requirepass a=b`.
fn name_and_value(option: &str) -> Option<Vec<String>> {
    let (name, value) = option.split_once('=')?;
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    let has_name = !name.is_empty() && name.bytes().all(is_name);
    has_name.then(|| vec![name.to_owned(), value.to_owned()])
}
