// Decrypts a frame with Node's own primitives. Each frame is an age file with its own key exchange, which takes the
// library ten times as long. Whatever is unusual or wrong is left to the library, which then also words the error.
import {
  createDecipheriv,
  createHmac,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  type KeyObject,
  timingSafeEqual,
} from "node:crypto";

const BECH32 = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";
const SECRET_PREFIX = "age-secret-key-1";
/** The PKCS #8 encoding of an X25519 key, up to its 32 bytes. */
const PKCS8_START = Buffer.from("302e020100300506032b656e04220420", "hex");
const HEADER = /^age-encryption\.org\/v1\n((?:-> X25519 [\w+/]{43}\n[\w+/]{43}\n)+)--- ([\w+/]{43})\n/;
const HEADER_BYTES_MAX = 2048;
/** The space, the MAC and the newline, which the MAC does not cover. */
const MAC_END_BYTES = 45;
const NONCE_BYTES = 16;
const TAG_BYTES = 16;
const CHUNK_BYTES = 64 * 1024 + TAG_BYTES;
const NO_SALT = Buffer.alloc(0);

export interface NativeKey {
  readonly privateKey: KeyObject;
  readonly publicBytes: Buffer;
}

/** @param identity a line that the library has accepted. Returns undefined unless it is an X25519 key. */
export function nativeKey(identity: string): NativeKey | undefined {
  const text = identity.toLowerCase();
  if (!text.startsWith(SECRET_PREFIX)) return undefined;
  const bits = [...text.slice(SECRET_PREFIX.length)]
    .map((each) => BECH32.indexOf(each).toString(2).padStart(5, "0"))
    .join("");
  const secret = Buffer.from(Array.from({ length: 32 }, (_, i) => Number.parseInt(bits.slice(8 * i, 8 * i + 8), 2)));
  const privateKey = createPrivateKey({ key: Buffer.concat([PKCS8_START, secret]), format: "der", type: "pkcs8" });
  return { privateKey, publicBytes: Buffer.from(privateKey.export({ format: "jwk" }).x ?? "", "base64url") };
}

/** HKDF-SHA-256 for one block. `hkdfSync` takes several times as long. */
function derive(key: Uint8Array, salt: Uint8Array, info: string): Buffer {
  return createHmac("sha256", createHmac("sha256", salt).update(key).digest()).update(`${info}\x01`).digest();
}

/** @throws if the tag does not match */
function open(key: Buffer, nonce: Buffer, sealed: Buffer): Buffer {
  const decipher = createDecipheriv("chacha20-poly1305", key, nonce, { authTagLength: TAG_BYTES });
  decipher.setAuthTag(sealed.subarray(-TAG_BYTES));
  const plain = decipher.update(sealed.subarray(0, -TAG_BYTES));
  decipher.final();
  return plain;
}

function fileKeyOf(stanzas: string, keys: readonly NativeKey[]): Buffer | undefined {
  for (const [, shareText = "", body = ""] of stanzas.matchAll(/-> X25519 (.+)\n(.+)\n/g)) {
    const share = Buffer.from(shareText, "base64");
    const publicKey = createPublicKey({
      key: { kty: "OKP", crv: "X25519", x: share.toString("base64url") },
      format: "jwk",
    });
    for (const { privateKey, publicBytes } of keys) {
      const secret = diffieHellman({ privateKey, publicKey });
      const wrapKey = derive(secret, Buffer.concat([share, publicBytes]), "age-encryption.org/v1/X25519");
      try {
        return open(wrapKey, Buffer.alloc(12), Buffer.from(body, "base64"));
      } catch {
        // The stanza is for another recipient.
      }
    }
  }
  return undefined;
}

/** Returns undefined unless the file is intact, has only X25519 recipients, and one of the keys opens it. */
export function decryptNatively(input: Uint8Array, keys: readonly NativeKey[]): Buffer | undefined {
  const file = Buffer.from(input.buffer, input.byteOffset, input.length);
  const [header, stanzas = "", mac = ""] = HEADER.exec(file.toString("latin1", 0, HEADER_BYTES_MAX)) ?? [];
  try {
    const fileKey = header && fileKeyOf(stanzas, keys);
    if (!header || !fileKey) return undefined;
    const covered = file.subarray(0, header.length - MAC_END_BYTES);
    const expected = createHmac("sha256", derive(fileKey, NO_SALT, "header"))
      .update(covered)
      .digest();
    if (!timingSafeEqual(expected, Buffer.from(mac, "base64"))) return undefined;
    const start = header.length + NONCE_BYTES;
    const key = derive(fileKey, file.subarray(header.length, start), "payload");
    const chunks: Buffer[] = [];
    for (let at = start; at === start || at < file.length; at += CHUNK_BYTES) {
      const nonce = Buffer.alloc(12);
      nonce.writeUInt32BE(chunks.length, 7);
      nonce[11] = Number(at + CHUNK_BYTES >= file.length);
      chunks.push(open(key, nonce, file.subarray(at, at + CHUNK_BYTES)));
    }
    // Only the first chunk may be empty.
    if (chunks.length > 1 && chunks.at(-1)?.length === 0) return undefined;
    return chunks.length === 1 ? chunks[0] : Buffer.concat(chunks);
  } catch {
    return undefined;
  }
}
