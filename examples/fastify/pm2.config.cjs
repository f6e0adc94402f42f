// Runs the service in three processes of pm2, which share the data folder. `pm2 reload seats` replaces them one by one.

module.exports = {
  apps: [{
    name: "seats",
    script: `${__dirname}/server.ts`,
    interpreter: "node",
    exec_mode: "cluster",
    instances: 3,
    wait_ready: true,             // an old process stops only after its replacement has sent "ready" ...
    listen_timeout: 30_000,       // ... or after this time
    kill_timeout: 15_000,         // time to finish requests and to hand over the leadership; the default is 1.6 seconds
  }],
};
