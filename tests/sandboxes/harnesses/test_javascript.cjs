// Each part of the SDK once. The tests in Python have the details.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const { CommandExitError, Sandbox, Template } = require("e2b");

async function create(context, ...args) {
  const box = await Sandbox.create(...args);
  context.after(() => box.kill());
  return box;
}

const out = async (box, command) => (await box.commands.run(command)).stdout;

test("commands have output, input and exit codes", async (context) => {
  const box = await create(context, { envs: { WORD: "hello" } });
  assert.equal(await out(box, "echo $WORD"), "hello\n");
  await assert.rejects(out(box, "exit 3"), (error) => error instanceof CommandExitError && error.exitCode === 3);
  const head = await box.commands.run("head -n 1", { background: true, stdin: true });
  await box.commands.sendStdin(head.pid, "typed\n");
  assert.equal((await head.wait()).stdout, "typed\n");
});

test("files outlive a pause, and a fork has them", async (context) => {
  const box = await create(context);
  const bytes = new Uint8Array(3_000_000).map((_, at) => at);
  await box.files.write("new/file", bytes.buffer);
  await box.pause();
  const [fork] = await (await Sandbox.connect(box.sandboxId)).fork();
  context.after(() => fork.kill());
  assert.deepEqual(await fork.files.read("new/file", { format: "bytes" }), bytes);
  assert.equal((await fork.files.list("new"))[0].name, "file");
});

test("a template is built, and a sandbox is found by its metadata", async (context) => {
  await Template.build(Template().fromImage("longshore-test/sandbox:latest").runCmd("echo built >/tmp/a"), "of-js");
  const box = await create(context, "of-js", { metadata: { by: "js" } });
  assert.equal(await out(box, "cat /tmp/a"), "built\n");
  const [found] = await Sandbox.list({ query: { metadata: { by: "js" } } }).nextItems();
  assert.equal(found.sandboxId, box.sandboxId);
});
