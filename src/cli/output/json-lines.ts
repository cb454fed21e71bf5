/** Reads newline-delimited JSON, as sent by the image load and events endpoints. */

/** Yields one object per line as the data arrives. */
export async function* readJsonLines<T>(source: AsyncIterable<Buffer>): AsyncGenerator<T> {
  let buffered = "";
  const decoder = new TextDecoder();
  for await (const chunk of source) {
    buffered += decoder.decode(chunk, { stream: true });
    const lines = buffered.split("\n");
    buffered = lines.pop() ?? "";
    for (const line of lines) if (line.trim() !== "") yield JSON.parse(line) as T;
  }
  if (buffered.trim() !== "") yield JSON.parse(buffered) as T;
}
