/** The frames on a stream's socket. A socket alone cannot tell an end from a break. */

// The headers of frames without data. A lower header is the length of the data that follows.
export const END = 1 << 24;
export const ABORT = 2 << 24;
export const REFUSE = 3 << 24;
export const MAX_FRAME = 1 << 20;
const HEADER = 4;

export function encodeHeader(header: number): Buffer {
  const bytes = Buffer.allocUnsafe(HEADER);
  bytes.writeUInt32BE(header);
  return bytes;
}

/** Yields data as it comes, and the headers of all other frames. */
export class Decoder {
  #halfHeader: Buffer | undefined;
  #missingData = 0;

  *decode(chunk: Buffer): Generator<Buffer | number> {
    if (this.#halfHeader) chunk = Buffer.concat([this.#halfHeader, chunk]);
    let at = 0;
    while (chunk.length - at >= (this.#missingData ? 1 : HEADER)) {
      if (this.#missingData) {
        const data = chunk.subarray(at, at + this.#missingData);
        at += data.length;
        this.#missingData -= data.length;
        yield data;
      } else {
        const header = chunk.readUInt32BE(at);
        at += HEADER;
        if (header < END) this.#missingData = header;
        else yield header;
      }
    }
    this.#halfHeader = at < chunk.length ? chunk.subarray(at) : undefined;
  }
}
