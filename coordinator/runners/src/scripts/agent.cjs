// Runs beside Gitea's runner in a job's sandbox (docs/internals/decisions/runners.md).
//
//   agent.cjs ADDRESS JOB_PORT COORDINATOR_PORT [SOCKET IMAGE]
//
// relay.cjs passes the job's cache requests to the coordinator. With SOCKET, engine.cjs executes the job's steps.
const { once } = require("node:events");

const [address, jobPort, coordinatorPort, socket, image] = process.argv.slice(2);
// Workflows stop their servers with `pkill node`.
process.title = "longshore-agent";

const servers = require("./relay.cjs").listen(address, Number(jobPort), Number(coordinatorPort));
if (socket) servers.push(require("./engine.cjs").listen(socket, image));
Promise.all(servers.map((server) => once(server, "listening"))).then(() => console.log("listening"));
