// The part of Docker's API with which Gitea's runner executes a job. The job's "container" is the sandbox itself.
//
// Only in its Docker mode does the runner give every job the same paths for its workspace, its actions and its
// temporary files. Cache keys, cached files and compilers depend on those paths.
const { spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const http = require("node:http");
const { Command } = require("./command.cjs");

const API_VERSION = "1.44";
const NEEDS_DOCKER = "needs Docker, which this job's label or repository does not have.";

// The sandbox's variables, without those of the shell that has started the agent.
const { PWD, OLDPWD, SHLVL, _, ...sandboxEnvironment } = process.env;

let sandboxImage;
let container;
let containersCreated = 0;
// The jobs of a reusable workflow share one runner, and therefore one workspace path. So they take turns.
let lastTurn = Promise.resolve();
const commands = [];

class Refusal extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

// Each route's function returns the response's JSON, or writes the response itself.
const routes = [
  [/^(GET|HEAD) \/_ping$/, () => "OK"],
  [/^GET \/version$/, () => ({ ApiVersion: API_VERSION })],
  [/^GET \/info$/, () => ({ Architecture: process.arch === "x64" ? "x86_64" : process.arch })],
  [/^GET \/(networks|containers\/json)$/, () => []],
  [/^GET \/volumes$/, () => ({ Volumes: [] })],
  [/^GET \/images\/.+\/json$/, () => ({ Config: { Env: [`PATH=${process.env.PATH}`] } })],
  [/^POST \/containers\/create$/, createContainer],
  [/^GET \/containers\/([^/]+)\/json$/, ({ id }) => ({ Id: findContainer(id).id })],
  [/^POST \/containers\/([^/]+)\/(start|kill)$/, () => ({})],
  [/^DELETE \/containers\/([^/]+)$/, removeContainer],
  [/^HEAD \/containers\/([^/]+)\/archive$/, describeFile],
  [/^GET \/containers\/([^/]+)\/archive$/, readArchive],
  [/^PUT \/containers\/([^/]+)\/archive$/, writeArchive],
  [/^POST \/containers\/([^/]+)\/exec$/, createCommand],
  [/^GET \/exec\/(\d+)\/json$/, ({ id }) => ({ ExitCode: commands[id].exitCode ?? 1 })],
];

async function createContainer({ request }) {
  const { Image, Entrypoint, Env, WorkingDir, NetworkingConfig } = await readJson(request);
  if (Image !== sandboxImage) {
    const service = Entrypoint ? undefined : NetworkingConfig?.EndpointsConfig?.sandbox?.Aliases?.[0];
    throw new Refusal(400, `${service ? `The service ${service}` : `The image ${Image}`} ${NEEDS_DOCKER}`);
  }
  const previousTurn = lastTurn;
  let endTurn;
  lastTurn = new Promise((resolve) => {
    endTurn = resolve;
  });
  await previousTurn;
  try {
    if (request.socket.destroyed) throw new Error("the job was cancelled while it waited");
    // The earlier job's files may belong to root, so they cannot always be deleted.
    if (containersCreated > 0) fs.renameSync(WorkingDir, `${WorkingDir}.${containersCreated}`);
    fs.mkdirSync(WorkingDir, { recursive: true });
  } catch (error) {
    endTurn();
    throw error;
  }
  containersCreated += 1;
  const environment = { ...sandboxEnvironment, ...variables(Env) };
  container = { id: `sandbox-${containersCreated}`, directory: WorkingDir, environment, commands: [], endTurn };
  return { Id: container.id };
}

function findContainer(id) {
  if (container?.id !== id) throw new Refusal(404, `No such container: ${id}`);
  return container;
}

function removeContainer({ id }) {
  const removed = findContainer(id);
  container = undefined;
  for (const command of removed.commands) command.kill();
  removed.endTurn();
  return {};
}

async function createCommand({ request, id }) {
  const owner = findContainer(id);
  const { Cmd, Env, User, WorkingDir } = await readJson(request);
  // The runner names a user only to give files to the job's user, who already owns them here.
  const argv = User && Cmd[0] === "chown" ? ["true"] : Cmd;
  const command = new Command(argv, WorkingDir || owner.directory, { ...owner.environment, ...variables(Env) });
  owner.commands.push(command);
  return { Id: String(commands.push(command) - 1) };
}

function describeFile({ response, path }) {
  if (!fs.existsSync(path)) throw new Refusal(404, `Could not find the file ${path}`);
  const linkTarget = fs.lstatSync(path).isSymbolicLink() ? fs.realpathSync(path) : "";
  response.setHeader("X-Docker-Container-Path-Stat", Buffer.from(JSON.stringify({ linkTarget })).toString("base64"));
  return {};
}

async function readArchive({ response, path }) {
  describeFile({ response, path });
  const slash = path.lastIndexOf("/") + 1;
  const words = ["--create", "--directory", path.slice(0, slash), `--add-file=${path.slice(slash) || "."}`];
  await runTar(words, (tar) => tar.stdout.pipe(response, { end: false }));
  response.end();
}

async function writeArchive({ request, path }) {
  const words = ["--extract", "--directory", path, "--no-same-owner", "--preserve-permissions", "--ignore-zeros"];
  await runTar(words, (tar) => request.pipe(tar.stdin));
  return {};
}

async function runTar(words, connect) {
  const tar = spawn("tar", ["--file=-", ...words]);
  let errors = "";
  tar.stderr.on("data", (text) => {
    errors += text;
  });
  // If tar stops reading, its exit code says why.
  tar.stdin.on("error", () => {});
  connect(tar);
  const [code] = await once(tar, "close");
  if (code !== 0) throw new Error(errors);
}

function variables(assignments) {
  return Object.fromEntries((assignments ?? []).map((text) => text.split(/=(.*)/s, 2)));
}

async function readJson(request) {
  const pieces = [];
  for await (const piece of request) pieces.push(piece);
  return JSON.parse(Buffer.concat(pieces));
}

async function answer(request, response) {
  const url = new URL(request.url.replace(/^\/v[\d.]+/, ""), "http://engine");
  const line = `${request.method} ${url.pathname}`;
  const [pattern, handle] = routes.find(([pattern]) => pattern.test(line)) ?? [];
  response.setHeader("Api-Version", API_VERSION).setHeader("Content-Type", "application/json");
  try {
    if (!handle) throw new Refusal(400, `The request ${line} ${NEEDS_DOCKER}`);
    const result = await handle({ request, response, id: pattern.exec(line)[1], path: url.searchParams.get("path") });
    if (result) response.end(JSON.stringify(result));
  } catch (error) {
    if (response.headersSent) response.destroy();
    else response.writeHead(error.status ?? 500).end(JSON.stringify({ message: error.message }));
  }
}

// `POST /exec/ID/start` upgrades its connection to the command's output.
async function startCommand(request, connection, received) {
  connection.on("error", () => connection.destroy());
  const command = commands[/\/exec\/(\d+)\/start/.exec(request.url)?.[1]];
  if (!command) return connection.destroy();
  // Skip the request's body, which would otherwise pass for Ctrl-C. Node 26 delivers it as for any request, and
  // earlier versions leave it on the connection.
  let missing = Number(request.headers["content-length"] ?? 0) - received.length;
  request.on("data", (it) => {
    missing -= it.length;
  });
  await once(request, "end");
  while (missing > 0) missing -= await new Promise((resolve) => connection.once("data", (it) => resolve(it.length)));
  connection.write("HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n");
  await command.run(connection);
}

exports.listen = (socket, image) => {
  sandboxImage = image;
  const server = http.createServer(answer).on("upgrade", startCommand);
  // The runner does not repeat a request whose idle connection was closed just then.
  Object.assign(server, { keepAliveTimeout: 0, headersTimeout: 0, requestTimeout: 0 });
  return server.listen(socket);
};
