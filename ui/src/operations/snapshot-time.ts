// Reads a snapshot's timestamp from the start of its file, which may be gigabytes long.

const MAX_READ_BYTES = 65_536;

/** Return the timestamp from meta.json, the archive's first entry, or null if it cannot be read. */
export async function readSnapshotTime(file: Blob): Promise<string | null> {
  const reader = file.slice(0, MAX_READ_BYTES).stream().pipeThrough(new DecompressionStream("gzip")).getReader();
  const decoder = new TextDecoder();
  let text = "";
  try {
    for (;;) {
      const { value, done } = await reader.read();
      if (done) return null;
      text += decoder.decode(value, { stream: true });
      const time = /"time": ?"([^"]+)"/.exec(text)?.[1];
      if (time) return Number.isNaN(Date.parse(time)) ? null : time;
    }
  } catch {
    return null; // not a snapshot, which the server will report, or no time in the first bytes
  }
}
