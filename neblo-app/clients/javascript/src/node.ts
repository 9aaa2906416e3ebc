/** The entry to all calls. */

import type { Agent } from 'node:http';

import { ask, subscribe } from './api.js';
import { type Connection, requestConnection } from './connection.js';
import { Dialer } from './dialer.js';
import { type Endpoint, findEndpoint } from './discovery.js';
import { NebloError } from './errors.js';
import { Events } from './events.js';
import { ServiceAgent } from './http.js';
import { type Listener, startListener } from './listener.js';
import { Topic } from './topic.js';
import { type Abortable, runAbortable } from './waiting.js';

/** Milliseconds for the first answer. The system still accepts connections for a suspended node. */
const GREETING_TIMEOUT = 30_000;

export interface FindOptions extends Abortable {
  dataDir?: string;
  /** A token from `neblo grant`. */
  token?: string;
  /**
   * Lets calls go on among fewer than four people, who can then tell what you do. Ask your user first.
   * A call then trusts the members that the node knows when it begins, and nobody who joins later.
   */
  allowWeak?: boolean;
}

export interface DialOptions extends Abortable {
  /**
   * What stops while fewer than four people are online. For a caller, `new-callers` means new streams.
   * No consent lifts it. Without it, new callers and streams pause unless the user trusts all who are online.
   */
  pause?: 'new-callers' | 'all-traffic';
  /** How long a connection that has lost its path waits for another one. The default is 15 minutes. */
  resumeTimeoutMs?: number;
}

export interface ListenOptions extends DialOptions {
  /** Hides the name, and lets only those connect who have the address. */
  unlisted?: boolean;
}

/** How the node is doing. */
export interface State {
  /**
   * `not_running`, `joining`, `too_few_people`, `catching_up`, `ready`, `circle_full`, `code_refused` or `removed`.
   * Later releases may add kinds.
   */
  kind: string;
  /** Says what is missing, and what helps. */
  message: string;
  people: number | null;
  computers: number | null;
}

/** The catalogue lists a listener, or does not any more. */
export interface ListenerEvent {
  kind: 'added' | 'removed';
  address: string;
}

/** The API calls the kind of an event `event`. */
type Wire<T> = Omit<T, 'kind'> & { event: string };

/** The node that runs on this computer. It stays usable when the node restarts. */
export class Node {
  readonly #endpoint: Endpoint;
  readonly #allowWeak: boolean;

  /** @internal */
  constructor(endpoint: Endpoint, allowWeak: boolean) {
    this.#endpoint = endpoint;
    this.#allowWeak = allowWeak;
  }

  /** Opens a connection to a listener's address, or to the link of an exposed port. It waits a minute at most. */
  async dial(address: string, options: DialOptions = {}): Promise<Connection> {
    const { signal, ...others } = options;
    return requestConnection(this.#endpoint, '/v1/dial', { address, ...this.#writeOptions(others) }, signal);
  }

  /**
   * Returns an agent for `node:http`. It sends each request to one service, whatever host that names, and repeats none.
   *
   * It dials at the first request, and again when the connection has ended or lost its path.
   * So it outlives a restart of the service, and of either node. An idle agent does not keep your program running.
   */
  createAgent(address: string, options: Omit<DialOptions, 'signal'> = {}): Agent {
    return new ServiceAgent(new Dialer(this.#endpoint, { address, ...this.#writeOptions(options) }));
  }

  /**
   * Listens under a name, and returns at once. The address stays the same when the program or the node restarts.
   *
   * Every member can read the name and dial it, unless it is `unlisted`. If the circle does not list it yet, members
   * see it appear. Right after your node has joined, that points to you.
   */
  async listen(name: string, options: ListenOptions = {}): Promise<Listener> {
    const { signal, unlisted, ...others } = options;
    return startListener(this.#endpoint, { name, unlisted, ...this.#writeOptions(others) }, signal);
  }

  /**
   * Yields all listeners of a name, and then each change. A listed one may be off.
   *
   * When the node stops, all are removed. They are added again after its restart.
   */
  watchListeners(name: string): Events<ListenerEvent> {
    const endpoint = this.#endpoint;
    return new Events<ListenerEvent>(async function* (signal) {
      const listed = new Set<string>();
      for await (const change of subscribe<Wire<ListenerEvent>>(endpoint, '/v1/listeners/watch', { name }, signal)) {
        if (change instanceof NebloError) {
          for (const address of listed) yield { kind: 'removed', address };
          listed.clear();
        } else if (change.event === 'added' || change.event === 'removed') {
          if (change.event === 'added') listed.add(change.address);
          else listed.delete(change.address);
          yield { kind: change.event, address: change.address };
        }
      }
    });
  }

  /** Returns the topic with this name. The call sends nothing. */
  topic(name: string): Topic {
    return new Topic(this.#endpoint, name, this.#allowWeak);
  }

  /** Yields the node's state now, and then each change. */
  states(): Events<State> {
    const endpoint = this.#endpoint;
    const fields = { allow_weak: this.#allowWeak };
    return new Events<State>(async function* (signal) {
      for await (const state of subscribe<Wire<State>>(endpoint, '/v1/states', fields, signal)) {
        yield state instanceof NebloError
          ? { kind: 'not_running', message: state.message, people: null, computers: null }
          : { kind: state.event, message: state.message, people: state.people, computers: state.computers };
      }
    });
  }

  #writeOptions({ pause, resumeTimeoutMs, ...unknown }: DialOptions): object {
    refuseUnknown(unknown);
    return { pause, resume_timeout_ms: resumeTimeoutMs, allow_weak: this.#allowWeak };
  }
}

/** A misspelt option would become its default, which may hide less or name another circle. */
function refuseUnknown(options: object): void {
  const [name] = Object.keys(options);
  if (name !== undefined) throw new NebloError('invalid', `there is no option ${name}`);
}

/**
 * Returns the running node. It throws if that is off or too old.
 *
 * Without `dataDir` and `token`, it takes `NEBLO_TOKEN`, or else `NEBLO_DATA_DIR`, or else the user's only circle.
 */
export async function findNode(options: FindOptions = {}): Promise<Node> {
  if (typeof options !== 'object') throw new NebloError('invalid', 'name the node with { dataDir } or { token }');
  const { dataDir, token, allowWeak = false, signal, ...unknown } = options;
  refuseUnknown(unknown);
  const endpoint = findEndpoint(dataDir, token);
  const greeting = new AbortController();
  const giveUp = () =>
    greeting.abort(new NebloError('not_running', 'the NEBLO node does not answer: is it suspended?'));
  const timer = setTimeout(giveUp, GREETING_TIMEOUT);
  const asking = ask(endpoint, '/v1/framework', undefined, greeting.signal);
  await runAbortable(asking, signal, giveUp).finally(() => clearTimeout(timer));
  return new Node(endpoint, allowWeak);
}
