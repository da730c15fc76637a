/** Appends a day of changes to an encrypted repository, as a backup writes it: one frame each second. */
import {
  createCipheriv,
  createHmac,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  hkdfSync,
  randomBytes,
} from "node:crypto";
import {
  ContentWriter,
  decodeFrames,
  encodeFrame,
  type Frame,
  Repository,
  readCatalog,
  segmentName,
} from "@etcd-ts/backup";
import { KeyValue } from "@etcd-ts/client/wire";
import { nativeKey } from "../../packages/backup/src/native-age.ts";

const FRAMES = 86_400;
/** Frames in a segment, and between two compactions. */
const JOINED_FRAMES = 300;
const PUTS_PER_FRAME = 10;
const KEYS = 1_000;
const VALUE = Buffer.from('{"f:status":{"f:conditions":{}}},'.repeat(30));

/** Encrypts up to 64 KiB in the age format. The library would take minutes for a day. */
function encrypterFor(identity: string): (plain: Buffer) => Buffer {
  const { privateKey, publicBytes } = nativeKey(identity)!;
  const publicKey = createPublicKey(privateKey);
  const derive = (key: Buffer, salt: Buffer, info: string) => Buffer.from(hkdfSync("sha256", key, salt, info, 32));
  const base64 = (bytes: Buffer): string => bytes.toString("base64").replace(/=+$/, "");
  const seal = (key: Buffer, lastNonceByte: number, plain: Buffer): Buffer => {
    const cipher = createCipheriv("chacha20-poly1305", key, Buffer.alloc(12).fill(lastNonceByte, 11), {
      authTagLength: 16,
    });
    return Buffer.concat([cipher.update(plain), cipher.final(), cipher.getAuthTag()]);
  };
  return (plain) => {
    const [fileKey, nonce, own] = [randomBytes(16), randomBytes(16), generateKeyPairSync("x25519")];
    const share = own.publicKey.export({ format: "der", type: "spki" }).subarray(-32);
    const secret = diffieHellman({ privateKey: own.privateKey, publicKey });
    const wrapped = seal(
      derive(secret, Buffer.concat([share, publicBytes]), "age-encryption.org/v1/X25519"),
      0,
      fileKey,
    );
    const header = `age-encryption.org/v1\n-> X25519 ${base64(share)}\n${base64(wrapped)}\n---`;
    const mac = createHmac("sha256", derive(fileKey, Buffer.alloc(0), "header"))
      .update(header)
      .digest();
    return Buffer.concat([
      Buffer.from(`${header} ${base64(mac)}\n`),
      nonce,
      seal(derive(fileKey, nonce, "payload"), 1, plain),
    ]);
  };
}

export async function appendDay(location: string, identity: string): Promise<void> {
  const repository = await Repository.open({ location });
  const { name } = (await readCatalog(repository)).spans.at(-1)!.segments.at(-1)!;
  let last: Pick<Frame, "header" | "checksum"> | undefined;
  for await (last of decodeFrames((await repository.store.read(name))!, name));
  let { header, checksum } = last!;
  const encrypt = encrypterFor(identity);
  const start = header.lastRevision + 1;
  for (let written = 0; written < FRAMES; written += JOINED_FRAMES) {
    const before = header;
    const frames: Buffer[] = [];
    while (frames.length < JOINED_FRAMES) {
      const [content, untilMs, afterRevision] = [new ContentWriter(), header.untilMs + 1000, header.lastRevision];
      for (let revision = afterRevision + 1; revision <= afterRevision + PUTS_PER_FRAME; revision++) {
        const [number, version] = [(revision - start) % KEYS, Math.floor((revision - start) / KEYS) + 1];
        const fields = { key: Buffer.from(`/day/${number}`), value: VALUE, createRevision: start + number, version };
        content.addRevision(revision, untilMs);
        content.addChange({ isDeletion: false, stored: KeyValue.encode({ ...fields, modRevision: revision }) });
      }
      const place = {
        frame: header.frame + 1,
        previous: checksum,
        afterRevision,
        lastRevision: afterRevision + PUTS_PER_FRAME,
      };
      header = {
        ...header,
        ...place,
        untilMs,
        digest: "",
        checkpoint: undefined,
        compactRevision: before.lastRevision,
      };
      const frame = encodeFrame(header, encrypt(await content.pack()));
      checksum = frame.checksum;
      frames.push(frame.bytes);
    }
    const range = { firstFrame: before.frame + 1, lastFrame: header.frame, afterRevision: before.lastRevision };
    await repository.store.write(segmentName({ ...header, ...range }), Buffer.concat(frames));
  }
}
