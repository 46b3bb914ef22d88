//! Finds the script or function that a command names, compiled for the edition of Lua in force.

use std::sync::Arc;

use bytes::Bytes;
use commands::error::{CommandError, CommandResult};
use commands::script::{self, Compiled, Given, NamedBy};
use keyspace::dataset::{Dataset, Digest, Program};
use lua::{Edition, Host, Run};
use resp::Writer;

/// A script or function that is ready to run.
pub(crate) struct Runnable {
    program: Arc<Program>,
    /// The edition in force.
    edition: Edition,
    /// The function's place in its library; `None` for a script.
    function: Option<usize>,
}

impl Runnable {
    /// A script that was compiled just now.
    pub(crate) fn new(program: Arc<Program>, compiled: Compiled) -> Self {
        let edition = compiled.script.edition();
        compiled.keep_in(&program);
        Self::script(program, edition)
    }

    fn script(program: Arc<Program>, edition: Edition) -> Self {
        Self {
            program,
            edition,
            function: None,
        }
    }

    fn function(&self) -> Option<&lua::Function> {
        let at = self.function?;
        Some(&script::library(&self.program, self.edition).functions()[at])
    }

    pub(crate) fn declared(&self) -> Option<lua::Flags> {
        match self.function() {
            Some(function) => Some(function.flags),
            None => script::of_program(&self.program, self.edition).declared,
        }
    }

    /// The function's name.
    pub(crate) fn name(&self) -> Option<String> {
        self.function().map(|function| function.name.clone())
    }

    pub(crate) fn run(
        &self,
        run: &Run<'_>,
        host: &mut dyn Host,
        out: &mut Writer<'_>,
    ) -> lua::Outcome {
        let Some(function) = self.function() else {
            let compiled = &script::of_program(&self.program, self.edition).script;
            return script::with_lua(compiled.edition(), |lua| lua.run(compiled, run, host, out));
        };
        let library = script::library(&self.program, self.edition);
        script::with_lua(library.edition(), |lua| {
            lua.call(library, &function.name, run, host, out)
        })
    }
}

/// The function of this name, whatever its case.
fn function(dataset: &Dataset, name: &[u8]) -> Option<Runnable> {
    let edition = script::edition(dataset.level());
    let index = script::functions(dataset);
    let program = dataset
        .programs()
        .library(index.libraries_of(name).first()?)?;
    let mut functions = script::library(program, edition).functions().iter();
    let at = functions.position(|it| it.name.as_bytes().eq_ignore_ascii_case(name))?;
    Some(Runnable {
        program: Arc::clone(program),
        edition,
        function: Some(at),
    })
}

/// The script or function that a command names, if the Region keeps it.
fn known(
    dataset: &Dataset,
    program: script::Program,
    name: &[u8],
) -> CommandResult<Option<Runnable>> {
    let digest = match program.named_by {
        NamedBy::Function => {
            let missing = || CommandError::reply("ERR Function not found");
            return function(dataset, name).ok_or_else(missing).map(Some);
        }
        NamedBy::Source => Some(script::digest(name)),
        NamedBy::Digest => script::parse_digest(name),
    };
    let found = digest.and_then(|digest| dataset.programs().script(&digest).cloned());
    if found.is_none() && program.named_by == NamedBy::Digest {
        return Err(CommandError::NO_SCRIPT);
    }
    let edition = script::edition(dataset.level());
    Ok(found.map(|found| Runnable::script(found, edition)))
}

/// Finds the script or function, and parses its keys and arguments. As in Redis, a function is looked up first, and a script last.
/// Only the length of a digest is checked before the keys.
pub(crate) fn named<'a>(
    dataset: &Dataset,
    program: script::Program,
    args: &'a [&'a [u8]],
) -> CommandResult<(Option<Runnable>, Given<'a>)> {
    if program.named_by == NamedBy::Function {
        let found = known(dataset, program, args[1])?;
        return Ok((found, Given::of_function(args)?));
    }
    if program.named_by == NamedBy::Digest && args[1].len() != 2 * size_of::<Digest>() {
        return Err(CommandError::NO_SCRIPT);
    }
    let given = Given::of(args)?;
    Ok((known(dataset, program, args[1])?, given))
}

/// Whether a script or function declares that it is not for Redis Cluster.
pub fn shuns_cluster(dataset: &Dataset, program: script::Program, name: &[u8]) -> bool {
    declared(dataset, program, name).is_some_and(|flags| flags.no_cluster)
}

/// Whether a script or function declares that it writes nothing.
pub fn declares_no_writes(dataset: &Dataset, program: script::Program, name: &[u8]) -> bool {
    declared(dataset, program, name).is_some_and(|flags| flags.no_writes)
}

/// The flags that a script or function declares, if any.
fn declared(dataset: &Dataset, program: script::Program, name: &[u8]) -> Option<lua::Flags> {
    match known(dataset, program, name) {
        Ok(Some(found)) => found.declared(),
        // The command itself reports any error.
        Ok(None) => script::declared(name).ok().flatten(),
        Err(_) => None,
    }
}

/// The source of a script, or of a function's library, if the Region keeps it.
pub fn source_of(dataset: &Dataset, program: script::Program, name: &[u8]) -> Option<Bytes> {
    let found = known(dataset, program, name).ok()??;
    Some(found.program.source.clone())
}
