/** Anonymous connections and posts through the NEBLO node that already runs on this computer. Begin with `findNode`. */

export type { Connection, ConnectionStats } from './connection.js';
export { NebloError } from './errors.js';
export type { Events } from './events.js';
export type { Listener } from './listener.js';
export { findNode } from './node.js';
export type { DialOptions, FindOptions, ListenerEvent, ListenOptions, Node, State } from './node.js';
export type { Stream } from './stream.js';
export type { Post, Receipt, Topic, TopicEvent } from './topic.js';
export type { Abortable } from './waiting.js';
