// Real clusters for the tests of the page, on free ports of loopback.
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes, randomInt } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import net from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const PROGRAM = process.env.KUBERAFT;
const START_MS = 60_000;

export const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Waits until `look` returns something true, and returns it. */
export async function until(what, look, limitMs = START_MS) {
  for (const end = Date.now() + limitMs; Date.now() < end; await pause(50)) {
    const found = await Promise.resolve().then(look).catch(() => null);
    if (found) return found;
  }
  throw new Error(`${what}: not within ${limitMs} ms`);
}

/** Below the ephemeral range, where a relay or a connection could take a port before its node has bound it. */
let nextPort = 12_000 + randomInt(16_000);

/** The first of `count` free ports in a row. */
async function freePorts(count) {
  for (;;) {
    const first = nextPort;
    nextPort += count;
    const servers = Array.from({ length: count }, (_, at) => net.createServer().listen(first + at, '127.0.0.1'));
    const opened = await Promise.allSettled(servers.map((server) => once(server, 'listening')));
    await Promise.all(servers.map((server) => once(server.close(), 'close')));
    if (opened.every((result) => result.status === 'fulfilled')) return first;
  }
}

export async function status(url) {
  const response = await fetch(`${url}/v1/status`, { signal: AbortSignal.timeout(2_000) });
  return response.json();
}

/** Bytes of `from` go to `target`, unless it is cut. */
class Relay {
  #open = new Set();
  isCut = false;

  static async start(target) {
    const relay = new Relay();
    relay.server = net.createServer((from) => {
      if (relay.isCut) return void from.destroy();
      const to = net.connect(target, '127.0.0.1');
      for (const [one, other] of [[from, to], [to, from]]) {
        relay.#open.add(one);
        one.on('error', () => other.destroy()).on('close', () => { relay.#open.delete(one); other.destroy(); });
        one.pipe(other);
      }
    });
    relay.server.listen(0, '127.0.0.1');
    await once(relay.server, 'listening');
    relay.port = relay.server.address().port;
    return relay;
  }

  cut() {
    this.isCut = true;
    for (const socket of this.#open) socket.destroy();
  }

  stop() {
    this.cut();
    this.server.close();
  }
}

/** Forwards a port to one node, as `kubectl port-forward` does. */
export const forward = (url) => Relay.start(Number(new URL(url).port));

/** Nodes as processes of their own. Between any two of them is a relay in each direction. */
export class Cluster {
  static async start(count, flags = [], { hasPeerTls = false } = {}) {
    const cluster = new Cluster();
    cluster.folder = mkdtempSync(join(tmpdir(), 'kuberaft-page-'));
    cluster.relays = new Map();
    cluster.nodes = [];
    cluster.processes = [];
    if (hasPeerTls) {
      const secret = join(cluster.folder, 'peer-secret');
      writeFileSync(secret, randomBytes(32).toString('hex'), { mode: 0o600 });
      flags = [...flags, `--peer-secret-file=${secret}`];
    }
    for (let at = 0; at < count; at++) {
      const client = await freePorts(3);
      const [peer, ops] = [client + 1, client + 2];
      cluster.nodes.push({ name: String(at + 1), client, peer, ops, url: `http://127.0.0.1:${client}`, opsUrl: `http://127.0.0.1:${ops}` });
    }
    for (const node of cluster.nodes) await cluster.#run(node, flags);
    await cluster.leader().catch(async (error) => {
      await cluster.stop();
      throw error;
    });
    return cluster;
  }

  async #run(node, flags) {
    const list = [];
    for (const other of this.nodes) {
      let port = other.peer;
      if (other !== node) {
        const relay = await Relay.start(other.peer);
        this.relays.set(`${node.name}-${other.name}`, relay);
        port = relay.port;
      }
      list.push(`${other.name}/127.0.0.1:${port}`);
    }
    const address = (port) => `127.0.0.1:${port}`;
    node.process = this.spawn([
      'serve', `--name=${node.name}`, `--initial-cluster=${list.join(',')}`, '--hide-peer-addr', `--data-dir=${join(this.folder, node.name)}`,
      `--client-addr=${address(node.client)}`, `--peer-addr=${address(node.peer)}`, `--ops-addr=${address(node.ops)}`, ...flags,
    ]);
  }

  /** Runs a command of kuberaft, at most until the cluster stops. */
  spawn(words) {
    this.processes.push(spawn(PROGRAM, words, { stdio: 'ignore' }));
    return this.processes.at(-1);
  }

  /** The node that leads, once those that run follow one. */
  leader(nodes = this.nodes.filter((node) => node.process.exitCode === null && !node.process.killed)) {
    return until('a leader', async () => {
      const found = await Promise.all(nodes.map((node) => status(node.opsUrl)));
      const leader = found[0].leader?.name;
      return found.every((one) => leader && one.leader?.name === leader) && nodes.find((node) => node.name === leader);
    });
  }

  /** Cuts two nodes off from each other. */
  cut(a, b) {
    for (const way of [`${a.name}-${b.name}`, `${b.name}-${a.name}`]) this.relays.get(way).cut();
  }

  kill(node) {
    node.process.kill('SIGKILL');
  }

  async stop() {
    for (const process of this.processes) {
      if (process.exitCode !== null || process.signalCode !== null) continue;
      process.kill('SIGKILL');
      await once(process, 'exit');
    }
    for (const relay of this.relays.values()) relay.stop();
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/** What `kuberaft dev` runs. */
export class Dev {
  static async start(count) {
    const dev = new Dev();
    dev.folder = mkdtempSync(join(tmpdir(), 'kuberaft-page-'));
    dev.process = spawn(PROGRAM, ['dev', `--nodes=${count}`, '--no-restart', `--base-port=${await freePorts(2 * count)}`, `--data-dir=${dev.folder}`], { stdio: ['ignore', 'pipe', 'inherit'] });
    dev.process.stdout.setEncoding('utf8');
    let told = '';
    dev.process.stdout.on('data', (text) => { told += text; });
    dev.url = (await until('the page’s address', () => /look +(http\S+)\/ui/.exec(told)))[1];
    return dev;
  }

  async stop() {
    this.process.kill('SIGINT');
    await once(this.process, 'exit');
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/** A certificate for loopback that only this test knows. */
export function certificate() {
  const folder = mkdtempSync(join(tmpdir(), 'kuberaft-page-'));
  const [key, cert] = [join(folder, 'key.pem'), join(folder, 'cert.pem')];
  execFileSync('openssl', ['req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-days', '2', '-subj', '/CN=127.0.0.1',
    '-addext', 'subjectAltName=IP:127.0.0.1', '-keyout', key, '-out', cert], { stdio: 'ignore' });
  return { key, cert, remove: () => rmSync(folder, { recursive: true, force: true }) };
}
