import { execFile, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { globSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { DNS_SERVERS } from '../../../../scripts/parts.ts'
import type { ZoneSettings } from '../../../../src/gateway/contract/zones.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { type Cleanup, eventually, freePort } from '../node-process.ts'

export const ZONE = 'shop.example'

/** A provider of {@link ZONE}, as its owner sees it. A record is written as `NAME TYPE VALUE`. */
export interface TestZone {
  port: number
  secret: string
  /** A credential that may read, but not write. */
  readOnlySecret: string
  settings(port: number): ZoneSettings
  records(): Promise<string[]>
  edit(change: { remove?: readonly string[]; add?: readonly string[] }): Promise<void>
}

interface ServerOptions {
  address?: string
  /** Runs the server and its clients on a test machine. */
  prefix?: readonly string[]
  /** More lines for the zone file. */
  lines?: readonly string[]
}

/** Starts a real name server. It is read with `dig` and edited with `nsupdate`, so the product's own client is not its judge. */
export async function startDnsServer(
  t: Cleanup,
  kind: 'knot' | 'bind',
  { address = '127.0.0.1', prefix = [], lines = [] }: ServerOptions = {},
): Promise<TestZone> {
  const folder = temporaryDirectory(t, 'p2p-dns-')
  const port = await freePort()
  const key = randomBytes(32).toString('base64')
  const config = join(folder, 'config')
  const start = ['$TTL 300', '@ SOA ns ops 1 60 60 600 60', '@ NS ns', `ns A ${address}`]
  writeFileSync(join(folder, `${ZONE}.zone`), [...start, ...lines, ''].join('\n'))
  writeFileSync(config, CONFIGS[kind]({ folder, address, port, key }))
  const command = kind === 'knot' ? ['knotd'] : ['named', '-g', '-n', '1']
  const libraries = globSync(join(DNS_SERVERS, 'usr/lib/*-linux-*')).join(':')
  const variables = [`PATH=${join(DNS_SERVERS, 'usr/sbin')}`, `LD_LIBRARY_PATH=${libraries}`]
  const child = spawn('env', [...prefix, 'env', ...variables, ...command, '-c', config], { stdio: 'ignore' })
  t.after(async () => {
    if (child.kill('SIGKILL')) await once(child, 'exit')
  })
  const secret = `hmac-sha256:p2p:${key}`
  const run = async (args: string[], input?: string): Promise<string> => {
    const running = promisify(execFile)('env', [...prefix, ...args, '-y', secret])
    running.child.stdin?.end(input)
    return (await running).stdout
  }
  const zone: TestZone = {
    port,
    secret,
    readOnlySecret: `hmac-sha512:reader:${key}`,
    settings: (at) => ({ provider: 'rfc2136', endpoint: `${address}:${at}`, secret: 'dns/key' }),
    async records() {
      const text = await run(['dig', `@${address}`, '-p', `${port}`, ZONE, 'AXFR', '+noall', '+answer'])
      return [...text.matchAll(/^(\S+)\.\s+\d+\s+IN\s+(?!SOA)(\w+)\s+"?(.*?)[."]?$/gm)]
        .map((match) => match.slice(1).join(' '))
        .sort()
    },
    async edit({ remove = [], add = [] }) {
      const updates = [...remove.map((each) => `del ${each}`), ...add.map((each) => `add ${each}`)]
      await run(
        ['nsupdate', '-v'],
        [`server ${address} ${port}`, `zone ${ZONE}`, 'ttl 300', ...updates, 'send\n'].join('\n'),
      )
    },
  }
  // BIND answers queries a moment before it takes updates.
  await eventually(
    () => zone.edit({ add: [`${ZONE} TXT owner`] }).then(() => '', String),
    (error) => error === '',
  )
  return zone
}

type Config = (facts: { folder: string; address: string; port: number; key: string }) => string

const CONFIGS: Record<'knot' | 'bind', Config> = {
  knot: ({ folder, address, port, key }) => `server:
  rundir: ${folder}
  listen: ${address}@${port}
database:
  storage: ${folder}
key:
  - id: p2p
    algorithm: hmac-sha256
    secret: ${key}
  - id: reader
    algorithm: hmac-sha512
    secret: ${key}
acl:
  - id: p2p
    key: p2p
    action: [update, transfer]
  - id: reader
    key: reader
    action: transfer
zone:
  - domain: ${ZONE}
    storage: ${folder}
    acl: [p2p, reader]
`,
  // Without recursion, validation and notifications, BIND contacts no other server.
  bind: ({ folder, address, port, key }) => `options {
  directory "${folder}"; pid-file none; session-keyfile none;
  listen-on port ${port} { ${address}; }; listen-on-v6 { none; };
  recursion no; dnssec-validation no; notify no;
  check-integrity no; check-mx ignore;
};
controls { };
key p2p { algorithm hmac-sha256; secret "${key}"; };
key reader { algorithm hmac-sha512; secret "${key}"; };
zone "${ZONE}" {
  type primary; file "${ZONE}.zone";
  allow-transfer { key p2p; key reader; };
  update-policy { grant p2p zonesub ANY; };
};
`,
}
