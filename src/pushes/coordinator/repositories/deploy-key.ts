import { createPrivateKey, createPublicKey, generateKeyPairSync, sign } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type Socket } from 'node:net'

const KEY_TYPE = 'ssh-ed25519'
/** Message numbers of the SSH agent protocol (draft-ietf-sshm-ssh-agent). */
const FAILURE = 5
const REQUEST_IDENTITIES = 11
const IDENTITIES_ANSWER = 12
const SIGN_REQUEST = 13
const SIGN_RESPONSE = 14
const MESSAGE_BYTES_MAX = 64 * 1_024

/** @returns the private key as PEM */
export function generateDeployKey(): string {
  return generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' })
}

/** Returns the public key in the format of `authorized_keys`. */
export function publicKeyLine(privateKey: string, comment: string): string {
  return `${KEY_TYPE} ${publicKeyBlob(privateKey).toString('base64')} ${comment}`
}

/** Serves the key as an SSH agent, so that it is never written to a file and never leaves this process. @returns a function that stops it */
export async function serveDeployKey(privateKey: string, socketPath: string): Promise<() => void> {
  const sockets = new Set<Socket>()
  const server = createServer((socket) => {
    sockets.add(socket)
    let received = Buffer.alloc(0)
    socket.on('error', () => {}).on('close', () => sockets.delete(socket))
    // ssh waits for each response before it sends the next request.
    socket.on('data', (chunk: Buffer) => {
      received = Buffer.concat([received, chunk])
      if (received.length > MESSAGE_BYTES_MAX) return void socket.destroy()
      if (received.length < 4 || received.length < 4 + received.readUInt32BE(0)) return
      socket.write(strings(responseTo(received.subarray(4), privateKey)))
      received = Buffer.alloc(0)
    })
  })
  await once(server.listen(socketPath), 'listening')
  return () => {
    server.close()
    for (const socket of sockets) socket.destroy()
  }
}

function responseTo(request: Buffer, privateKey: string): Buffer {
  const key = publicKeyBlob(privateKey)
  if (request[0] === REQUEST_IDENTITIES)
    return Buffer.concat([Buffer.of(IDENTITIES_ANSWER, 0, 0, 0, 1), strings(key, '')])
  const head = Buffer.concat([Buffer.of(SIGN_REQUEST), strings(key)])
  if (!request.subarray(0, head.length).equals(head)) return Buffer.of(FAILURE)
  // The data lies between its length and the flags.
  const signature = sign(null, request.subarray(head.length + 4, -4), createPrivateKey(privateKey))
  return Buffer.concat([Buffer.of(SIGN_RESPONSE), strings(strings(KEY_TYPE, signature))])
}

function publicKeyBlob(privateKey: string): Buffer {
  const { x = '' } = createPublicKey(privateKey).export({ format: 'jwk' })
  return strings(KEY_TYPE, Buffer.from(x, 'base64url'))
}

/** Encodes each value with its length (RFC 4251 section 5). */
function strings(...values: (string | Buffer)[]): Buffer {
  return Buffer.concat(
    values.flatMap((value) => {
      const length = Buffer.alloc(4)
      length.writeUInt32BE(Buffer.byteLength(value))
      return [length, Buffer.from(value)]
    }),
  )
}
