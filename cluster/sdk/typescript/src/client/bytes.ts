// Bytes in JSON.

export function base64Of(bytes: Uint8Array): string {
  // A multiple of three bytes needs no padding.
  const [pieces, size] = [[] as string[], 3 << 12];
  for (let start = 0; start < bytes.length; start += size) {
    pieces.push(btoa(String.fromCharCode(...bytes.subarray(start, start + size))));
  }
  return pieces.join("");
}

export function contentOf({ text, base64 }: { text?: string; base64?: string }): Uint8Array | undefined {
  if (text !== undefined) return new TextEncoder().encode(text);
  if (base64 === undefined) return undefined;
  const letters = atob(base64);
  const bytes = new Uint8Array(letters.length);
  for (let index = 0; index < bytes.length; index++) bytes[index] = letters.charCodeAt(index);
  return bytes;
}
