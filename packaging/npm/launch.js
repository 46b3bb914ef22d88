import manifest from "./package.json" with { type: "json" };

/**
 * Replaces this process with the server, so that signals and the exit code need no forwarding.
 * The server sees `name` as its own name, which selects the test mode.
 */
export function launch(name) {
  const { platform, arch } = process;
  const fail = (reason) => {
    console.error(`${name}: ${reason}`);
    process.exit(1);
  };
  // npm checks the platform too, but node_modules may have been copied from another machine.
  const unsupported = (system) =>
    fail(
      `this package needs Linux with glibc on ${manifest.cpu.join(" or ")}, but this is ${system}. ` +
        "Use TinyKV's container image, or build TinyKV from its repository.",
    );

  if (platform !== "linux" || !manifest.cpu.includes(arch)) unsupported(`${platform} on ${arch}`);
  if (!process.execve) fail(`this package needs Node.js ${manifest.engines.node}, but this is ${process.version}.`);
  try {
    process.execve(`${import.meta.dirname}/${arch}/tinykv-server`, [name, ...process.argv.slice(2)]);
  } catch (error) {
    // Without glibc's loader, the error claims that the server's file is missing.
    process.report.excludeNetwork = true;
    if (!process.report.getReport().header.glibcVersionRuntime) unsupported("Linux without glibc, such as Alpine");
    fail(`cannot start the server: ${error.message}`);
  }
}
