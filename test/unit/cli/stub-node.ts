import 'reflect-metadata'
import { webcrypto } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import {
  BasicConstraintsExtension,
  PemConverter,
  SubjectAlternativeNameExtension,
  X509CertificateGenerator,
} from '@peculiar/x509'

const P256 = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const

/** A root and a server certificate it signed, PEM. */
export interface TestAuthority {
  ca: string
  cert: string
  key: string
}

/** @param names SANs of the server certificate */
export async function testAuthority(
  names: { type: 'dns' | 'ip' | 'url'; value: string }[] = [{ type: 'ip', value: '127.0.0.1' }],
  notAfter = new Date(Date.now() + 3_600_000),
): Promise<TestAuthority> {
  const notBefore = new Date(Date.now() - 7_200_000)
  const rootKeys = await webcrypto.subtle.generateKey(P256, true, ['sign', 'verify'])
  const leafKeys = await webcrypto.subtle.generateKey(P256, true, ['sign', 'verify'])
  const root = await X509CertificateGenerator.createSelfSigned(
    {
      name: 'CN=test root',
      notBefore,
      notAfter: new Date(Date.now() + 3_600_000),
      keys: rootKeys,
      signingAlgorithm: P256,
      extensions: [new BasicConstraintsExtension(true, 1, true)],
    },
    webcrypto as Crypto,
  )
  const leaf = await X509CertificateGenerator.create(
    {
      subject: 'CN=node',
      issuer: root.subject,
      notBefore,
      notAfter,
      publicKey: leafKeys.publicKey,
      signingKey: rootKeys.privateKey,
      signingAlgorithm: P256,
      extensions: [new SubjectAlternativeNameExtension(names)],
    },
    webcrypto as Crypto,
  )
  const key = PemConverter.encode(await webcrypto.subtle.exportKey('pkcs8', leafKeys.privateKey), 'PRIVATE KEY')
  return { ca: root.toString('pem'), cert: leaf.toString('pem'), key }
}

export interface StubRequest {
  method: string
  path: string
  authorization: string | undefined
  headers: Record<string, string | string[] | undefined>
  body: unknown
}

export type StubAnswer = { status?: number; body?: unknown; headers?: Record<string, string>; hangs?: boolean }

/** An HTTPS server that returns stubbed responses and records requests. */
export interface StubNode {
  url: string
  port: number
  requests: StubRequest[]
  /** Keyed by `METHOD /path`, with or without the query. A function receives the request. */
  answers: Record<string, StubAnswer | ((request: StubRequest) => StubAnswer | Promise<StubAnswer>)>
}

export async function stubNode(t: TestContext, authority: TestAuthority): Promise<StubNode> {
  const stub: StubNode = { url: '', port: 0, requests: [], answers: {} }
  const server: Server = createServer({ cert: authority.cert, key: authority.key }, (incoming, outgoing) => {
    const chunks: Buffer[] = []
    incoming.on('data', (chunk: Buffer) => chunks.push(chunk))
    incoming.on('end', () => void respond())
    const respond = async (): Promise<void> => {
      const bytes = Buffer.concat(chunks)
      const isJson = incoming.headers['content-type'] === 'application/json'
      const request: StubRequest = {
        method: incoming.method ?? '',
        path: incoming.url ?? '',
        authorization: incoming.headers.authorization,
        headers: incoming.headers,
        body: bytes.length === 0 ? undefined : isJson ? JSON.parse(bytes.toString()) : bytes,
      }
      stub.requests.push(request)
      const key = `${request.method} ${request.path}`
      const found = stub.answers[key] ?? stub.answers[key.split('?')[0] as string]
      const {
        status = 200,
        body,
        headers = {},
        hangs,
      } = found === undefined
        ? defaultAnswer(key.split('?')[0] as string)
        : typeof found === 'function'
          ? await found(request)
          : found
      if (hangs) return
      const payload =
        body === undefined ? '' : typeof body === 'string' || body instanceof Uint8Array ? body : JSON.stringify(body)
      outgoing.writeHead(status, { 'content-type': 'application/json', ...headers }).end(payload)
    }
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.after(() => {
    server.closeAllConnections()
    server.close()
  })
  stub.port = (server.address() as AddressInfo).port
  stub.url = `https://127.0.0.1:${stub.port}`
  return stub
}

/** Responds like a coordinator on which nothing is deployed, to the requests that many commands make in passing. */
function defaultAnswer(route: string): StubAnswer {
  if (route === 'GET /api/deployments') return { body: { deployments: [] } }
  if (route === 'GET /api/operations') return { body: { operations: [] } }
  if (/^GET \/api\/deployments\/[^/]+$/.test(route)) return problem('P2P_DEPLOY_UNKNOWN_SERVICE', 404)
  return problem('P2P_HTTP_NOT_FOUND', 404)
}

/** Problem details as a node sends them. */
export function problem(code: string, status: number, more: object = {}): StubAnswer {
  return {
    status,
    body: {
      type: `urn:p2p-core:error:${code}`,
      title: 'Refused',
      status,
      detail: `refused with ${code}`,
      code,
      ...more,
    },
  }
}

/** Gives the user the operator credential of the coordinator at `url`, so that commands sign in automatically. */
export function writeOperatorFile(user: { folder: string }, url: string, authority: TestAuthority): void {
  const directory = join(user.folder, 'data/coordinator')
  mkdirSync(directory, { recursive: true })
  const file = { cluster: 'c1', credential: `P2PO1-${'c'.repeat(43)}`, url, ca_certificate: authority.ca }
  writeFileSync(join(directory, 'operator.json'), JSON.stringify(file))
}
