// One small action for all tests, on GitHub's own client libraries. Its input `do` chooses the work.
const { execFileSync } = require("node:child_process");
const core = require("@actions/core");

const name = core.getInput("name");
const path = core.getInput("path");
const git = (...words) => execFileSync("git", words, { stdio: "inherit" });

const work = {
  // The commands of actions/checkout, with its login in .git/config.
  checkout() {
    const { GITHUB_SERVER_URL: server, GITHUB_REPOSITORY: repository, GITHUB_SHA: commit } = process.env;
    git("init", "--quiet");
    git("remote", "add", "origin", `${server}/${repository}`);
    git("config", "http.extraheader", `Authorization: basic ${btoa(`x-access-token:${core.getInput("token")}`)}`);
    const wanted = name === "history" ? ["origin"] : ["--depth=1", "origin", commit];
    git("-c", "protocol.version=2", "fetch", "--progress", "--no-tags", ...wanted);
    git("checkout", "--quiet", commit);
  },
  greet: () => `hello ${name}`,
  // `name` has the key, followed by the restore keys.
  restore() {
    const [key, ...restoreKeys] = name.split(" ");
    return require("@actions/cache").restoreCache([path], key, restoreKeys);
  },
  save: () => require("@actions/cache").saveCache([path], name),
  upload: () => require("@actions/artifact").create().uploadArtifact(name, [path], "."),
  download: () => require("@actions/artifact").create().downloadArtifact(name, "."),
};

Promise.resolve(work[core.getInput("do")]()).then((result) => {
  core.setOutput("result", result);
  process.exit();
}, core.setFailed);
