// Passes a job's connections to the coordinator's cache service. The coordinator can connect to a sandbox, but not the
// other way round. So it keeps one spare connection open, and opens the next as soon as that one is taken.
// While there is no coordinator, the job's connections wait.
const net = require("node:net");

const waiting = new Set();
let spare;

function pair() {
  const [client] = waiting;
  if (!client || !spare) return;
  const coordinator = spare;
  spare = undefined;
  waiting.delete(client);
  // Tells the coordinator that this connection is taken, even if the client says nothing yet.
  coordinator.write("+");
  for (const [from, to] of [
    [client, coordinator],
    [coordinator, client],
  ]) {
    from.pipe(to);
    from.on("error", () => to.destroy());
  }
}

function acceptClient(client) {
  waiting.add(client);
  client.on("error", () => waiting.delete(client));
  pair();
}

function acceptCoordinator(connection) {
  // An earlier spare connection is that of a previous leader.
  spare?.destroy();
  spare = connection;
  const forget = () => {
    if (spare !== connection) return;
    spare = undefined;
    connection.destroy();
  };
  connection.on("end", forget).on("error", forget).resume();
  pair();
}

exports.listen = (address, jobPort, coordinatorPort) => {
  const options = { allowHalfOpen: true, noDelay: true };
  return [
    net.createServer(options, acceptClient).listen(jobPort, address),
    net.createServer(options, acceptCoordinator).listen(coordinatorPort, "127.0.0.1"),
  ];
};
