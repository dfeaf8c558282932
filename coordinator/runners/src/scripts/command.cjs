// Runs one command of a step, as `docker exec` would.
const { execFileSync, spawn } = require("node:child_process");
const fs = require("node:fs");
const net = require("node:net");
const os = require("node:os");

// How long the output of a command's background processes is still sent after the command has ended, as in Docker.
const LINGER_MS = 2000;
// Docker's exit code for a command that cannot be started.
const CANNOT_START = 126;

// Node gives a child sockets for its output, and then `echo >/dev/stderr` fails.
function openPipe() {
  const path = `${__dirname}/output`;
  execFileSync("mkfifo", [path]);
  const fd = fs.openSync(path, fs.constants.O_RDONLY | fs.constants.O_NONBLOCK);
  const writer = fs.openSync(path, "w");
  fs.unlinkSync(path);
  return { reader: new net.Socket({ fd, readable: true, writable: false }), writer };
}

// A piece of standard output in Docker's stream format.
function frame(bytes) {
  const header = Buffer.from([1, 0, 0, 0, 0, 0, 0, 0]);
  header.writeUInt32BE(bytes.length, 4);
  return Buffer.concat([header, bytes]);
}

exports.Command = class {
  constructor(argv, directory, environment) {
    Object.assign(this, { argv, directory, environment });
  }

  // Sends the output to the runner's connection, and closes that once `exitCode` is set.
  async run(connection) {
    try {
      await this.follow(connection);
    } catch (error) {
      this.exitCode = CANNOT_START;
      const reason = fs.existsSync(this.directory) ? error.message : `there is no directory ${this.directory}`;
      connection.write(frame(Buffer.from(`cannot start ${this.argv[0]}: ${reason}\n`)));
    }
    connection.end();
  }

  async follow(connection) {
    const { reader, writer } = openPipe();
    const drained = new Promise((resolve) => reader.on("close", resolve));
    // Background processes may go on printing after the connection has ended.
    reader.on("data", (bytes) => {
      if (connection.writable && !connection.write(frame(bytes)) && this.exitCode === undefined) reader.pause();
    });
    connection.on("drain", () => reader.resume()).on("close", () => reader.resume());
    let child;
    try {
      const options = { cwd: this.directory, env: this.environment, stdio: ["ignore", writer, writer], detached: true };
      child = spawn(this.argv[0], this.argv.slice(1), options);
    } finally {
      fs.closeSync(writer);
    }
    this.group = child.pid;
    // The runner sends Ctrl-C when the job is cancelled or the step has timed out.
    connection.on("data", () => this.kill());
    this.exitCode = await new Promise((resolve, reject) => {
      child.on("error", reject).on("exit", (code, signal) => resolve(code ?? 128 + os.constants.signals[signal]));
    });
    // What is left of the command's own output fits into the pipe, and must not wait for a slow runner.
    reader.resume();
    await Promise.race([drained, new Promise((resolve) => setTimeout(resolve, LINGER_MS))]);
  }

  // Kills the command with the processes that it has started.
  kill() {
    try {
      if (this.group) process.kill(-this.group, "SIGKILL");
    } catch {
      // All of them have ended.
    }
  }
};
