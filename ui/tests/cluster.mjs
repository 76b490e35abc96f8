// Real clusters for the tests of the page, run by `kuberaft dev --scripted` (docs/cli.md).
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import net from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';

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

/** Nodes with TLS between them. With `hasRelays`, each reaches each other one through a relay, which `cut` needs. */
export class Cluster {
  #relays = new Map();
  #processes = [];
  #dev;
  #responses;

  static async start(count, flags = [], { hasRelays = false } = {}) {
    const cluster = new Cluster();
    try {
      await cluster.#start(count, flags, hasRelays);
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  async #start(count, flags, hasRelays) {
    this.folder = mkdtempSync(join(tmpdir(), 'kuberaft-page-'));
    this.#dev = this.spawn(['dev', '--scripted', `--nodes=${count}`, `--data-dir=${this.folder}`, '--', ...flags], ['pipe', 'pipe', 'inherit']);
    this.#responses = createInterface(this.#dev.stdout)[Symbol.asyncIterator]();
    const planned = (await this.#receive()).nodes;
    for (const node of hasRelays ? planned : []) {
      for (const peer of planned.filter((other) => other !== node)) {
        const relay = await forward(`http://${peer.peer_addr}`);
        this.#relays.set(`${node.name}-${peer.name}`, relay);
        await this.#send({ command: 'proxy', node: node.name, peer: peer.name, addr: `127.0.0.1:${relay.port}` });
      }
    }
    await this.#send({ command: 'start' });
    const { nodes, leader } = await this.#send({ command: 'wait' });
    this.nodes = nodes.map(({ name, pid, client_addr: client, ops_addr: ops }) => ({ name, pid, url: `http://${client}`, opsUrl: `http://${ops}` }));
    this.firstLeader = this.nodes.find((node) => node.name === leader);
    this.url = this.nodes[0].url;
  }

  #send(command) {
    this.#dev.stdin.write(`${JSON.stringify(command)}\n`);
    return this.#receive();
  }

  async #receive() {
    const response = JSON.parse((await this.#responses.next()).value ?? '{"error": "kuberaft dev has exited"}');
    if (response.error) throw new Error(response.error);
    return response;
  }

  /** Runs a command of kuberaft, at most until the cluster stops. */
  spawn(words, stdio = 'ignore') {
    this.#processes.push(spawn(PROGRAM, words, { stdio }));
    return this.#processes.at(-1);
  }

  /** Cuts two nodes off from each other. */
  cut(a, b) {
    for (const way of [`${a.name}-${b.name}`, `${b.name}-${a.name}`]) this.#relays.get(way).cut();
  }

  kill(node, signal = 'SIGKILL') {
    process.kill(node.pid, signal);
  }

  /** Starts nodes that were killed, and waits until the cluster is ready. */
  async restart(...nodes) {
    for (const { name } of nodes) {
      await this.#send({ command: 'kill', node: name });
      await this.#send({ command: 'start', node: name });
    }
    const described = await this.#send({ command: 'wait' });
    for (const [at, { pid }] of described.nodes.entries()) this.nodes[at].pid = pid;
  }

  async stop() {
    for (const child of this.#processes.toReversed()) {
      if (child.exitCode !== null || child.signalCode !== null) continue;
      // On SIGTERM, dev exits only when its nodes are gone, so that none writes to the folder any more.
      child.kill(child === this.#dev ? 'SIGTERM' : 'SIGKILL');
      await once(child, 'exit');
    }
    for (const relay of this.#relays.values()) relay.stop();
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
