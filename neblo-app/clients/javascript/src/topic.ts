/** Posts to everybody in the circle, without a name or address on the post. */

import { ask, askOnce, Call, subscribe } from './api.js';
import type { Endpoint } from './discovery.js';
import { NebloError } from './errors.js';
import { Events } from './events.js';
import type { Abortable } from './waiting.js';

/** A post has appeared. Any member may have written its payload. */
export interface Post {
  kind: 'posted';
  id: string;
  payload: Buffer;
  appearedAt: Date;
  expiresAt: Date;
  cursor: string;
}

/** `caught_up` says that the reader has had all that the members online had. It never comes while the node is alone. */
export type TopicEvent =
  Post | { kind: 'withdrawn'; id: string; cursor: string } | { kind: 'caught_up'; cursor: string };

/** Says that the circle has a post. */
export interface Receipt {
  id: string;
  /** Withdraws the post. It proves who wrote that, so keep it secret. */
  withdrawalToken: string;
  appearsAt: Date;
  expiresAt: Date;
  /** False only if your node is the only holder online, and you have posted for later. */
  hasSecondCopy: boolean;
}

interface WireEvent {
  event: string;
  id: string;
  payload: string;
  appeared_at: number;
  expires_at: number;
  cursor: string;
}

interface WireReceipt {
  id: string;
  withdrawal_token: string;
  appears_at: number;
  expires_at: number;
  has_second_copy: boolean;
}

/** A named topic. Any member can read it, and sees who is online when a post appears. */
export class Topic {
  readonly #endpoint: Endpoint;
  readonly #name: string;
  readonly #allowWeak: boolean;

  /** @internal */
  constructor(endpoint: Endpoint, name: string, allowWeak: boolean) {
    this.#endpoint = endpoint;
    this.#name = name;
    this.#allowWeak = allowWeak;
  }

  /**
   * Posts up to 8 KiB, and returns once two computers have the post. It stays for 30 days.
   *
   * After a failure or an abort, the post may still appear. Call again with the same payload, from this process or
   * with the same token. It doubles only if your node or your process has died just as the receipt left.
   */
  post(payload: Uint8Array | string, { signal }: Abortable = {}): Promise<Receipt> {
    return this.#sendPost(payload, false, signal);
  }

  /** Hands a post to a holder, such as a keeper, for the next batch. The holder sees who is online now. */
  postLater(payload: Uint8Array | string, { signal }: Abortable = {}): Promise<Receipt> {
    return this.#sendPost(payload, true, signal);
  }

  /** Withdraws a post at once. */
  async withdraw(withdrawalToken: string, { signal }: Abortable = {}): Promise<void> {
    await this.#send('withdraw', { withdrawal_token: withdrawalToken }, signal);
  }

  /** Withdraws a post with the next batch, and returns the time of that. */
  async withdrawLater(withdrawalToken: string, { signal }: Abortable = {}): Promise<Date> {
    const fields = { withdrawal_token: withdrawalToken, later: true };
    return toDate((await this.#send<{ disappears_at: number }>('withdraw', fields, signal)).disappears_at);
  }

  /** Returns the posts that the node has now. It waits for no other member, so the newest may be missing. */
  async listPosts({ signal }: Abortable = {}): Promise<Post[]> {
    const call = new Call(this.#endpoint, '/v1/topics/list', { topic: this.#name });
    const posts = [];
    for (let event; (event = await call.readEvent<WireEvent>(signal)).event !== 'end';) {
      if (event.event === 'posted') posts.push(decodePost(event));
    }
    call.close();
    return posts;
  }

  /**
   * Yields what the node has, and then what comes. With the `cursor` of an earlier event, it begins behind that.
   *
   * After a crash of the node, it may yield the last posts again.
   */
  read(cursor?: string): Events<TopicEvent> {
    const endpoint = this.#endpoint;
    const fields = { topic: this.#name, cursor };
    return new Events<TopicEvent>(async function* (signal) {
      for await (const event of subscribe<WireEvent>(endpoint, '/v1/topics/read', fields, signal)) {
        if (event instanceof NebloError) continue;
        if (event.event === 'posted') yield decodePost(event);
        else if (event.event === 'withdrawn') yield { kind: 'withdrawn', id: event.id, cursor: event.cursor };
        else if (event.event === 'caught_up') yield { kind: 'caught_up', cursor: event.cursor };
        else continue;
        fields.cursor = event.cursor;
      }
    });
  }

  async #sendPost(payload: Uint8Array | string, later: boolean, signal?: AbortSignal): Promise<Receipt> {
    const fields = { payload: Buffer.from(payload).toString('base64'), later };
    const receipt = await askOnce<WireReceipt>(this.#endpoint, '/v1/topics/post', this.#writeRequest(fields), signal);
    return {
      id: receipt.id,
      withdrawalToken: receipt.withdrawal_token,
      appearsAt: toDate(receipt.appears_at),
      expiresAt: toDate(receipt.expires_at),
      hasSecondCopy: receipt.has_second_copy,
    };
  }

  #send<T>(verb: string, fields: object, signal?: AbortSignal): Promise<T> {
    return ask(this.#endpoint, `/v1/topics/${verb}`, this.#writeRequest(fields), signal);
  }

  #writeRequest(fields: object): object {
    return { topic: this.#name, allow_weak: this.#allowWeak, ...fields };
  }
}

function decodePost(event: WireEvent): Post {
  return {
    kind: 'posted',
    id: event.id,
    payload: Buffer.from(event.payload, 'base64'),
    appearedAt: toDate(event.appeared_at),
    expiresAt: toDate(event.expires_at),
    cursor: event.cursor,
  };
}

function toDate(seconds: number): Date {
  return new Date(seconds * 1000);
}
