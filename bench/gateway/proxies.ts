import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CADDY } from '../../scripts/parts.ts'
import { type Cleanup, eventually, freePort } from '../../test/e2e/support/node-process.ts'
import { cpuMs, residentBytes } from '../real-cluster/process-usage.ts'
import { childrenOf, startGatewayNode } from './gateway-node.ts'

/** Certificates and keys, PEM, by file name: `outside` for browsers, `inside` for both ends of the second hop. */
export type ProxyFiles = Record<'outside.pem' | 'outside.key' | 'inside.pem' | 'inside.key' | 'root.pem', string>

/** A pair of proxy processes, connected by mutual TLS, that route https://shop.example to a program. */
export interface ProxyUnderTest {
  readonly label: string
  readonly port: number
  /** Returns the CPU time that all its processes have used so far. */
  cpuMs(): number
  /** Returns the memory usage of the client-facing process. */
  memoryBytes(): number
}

/** Starts the P2P Core gateway and node, plus nginx and Caddy with the same certificates if they are installed (Debian packages). */
export async function startProxies(t: Cleanup, backend: number): Promise<ProxyUnderTest[]> {
  const { port, files, nodeId, gatewayId } = await startGatewayNode(t, backend)
  const own = proxyOf('P2P Core', port, [nodeId], () => gatewayId)
  const folder = mkdtempSync(join(tmpdir(), 'p2p-bench-gateway-'))
  t.after(() => rmSync(folder, { recursive: true, force: true }))
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text, { mode: 0o600 })
  const others = [
    { label: 'nginx', isThere: spawnSync('nginx', ['-v']).status === 0, start: startNginx },
    { label: 'Caddy', isThere: spawnSync(CADDY, ['version']).status === 0, start: startCaddy },
  ]
  const proxies = [own]
  for (const { label, isThere, start } of others) {
    if (!isThere) {
      console.log(`Skipping ${label}: not installed`)
      continue
    }
    const ports = { outside: await freePort(), inside: await freePort(), backend }
    const children = start(folder, ports)
    t.after(() => Promise.all(children.map((child) => ended(child))))
    await eventually(
      () => Promise.all([ports.outside, ports.inside].map(isOpen)),
      (open) => open.every(Boolean),
    )
    proxies.push(
      proxyOf(
        label,
        ports.outside,
        children.map(({ pid }) => pid as number),
        () => lastOf(children[0]?.pid as number),
      ),
    )
  }
  return proxies
}

interface Ports {
  outside: number
  inside: number
  backend: number
}

function startNginx(folder: string, { outside, inside, backend }: Ports): ChildProcess[] {
  const configure = (name: string, upstream: string, server: string): ChildProcess => {
    const file = join(folder, `nginx-${name}.conf`)
    writeFileSync(
      file,
      `daemon off; worker_processes 1; pid ${folder}/nginx-${name}.pid; error_log ${folder}/nginx-${name}.log;
events { worker_connections 4096; }
http {
  access_log off; keepalive_requests 1000000; client_max_body_size 0;
  client_body_temp_path ${folder}/b-${name}; proxy_temp_path ${folder}/p-${name}; fastcgi_temp_path ${folder}/f-${name};
  uwsgi_temp_path ${folder}/u-${name}; scgi_temp_path ${folder}/s-${name};
  upstream next { server ${upstream}; keepalive 64; keepalive_requests 1000000; }
  server { ${server} location / {
    proxy_http_version 1.1; proxy_set_header Connection ""; proxy_set_header Host $host; proxy_buffering on; proxy_max_temp_file_size 0;
    ${name === 'outside' ? `proxy_pass https://next; proxy_ssl_certificate ${folder}/inside.pem; proxy_ssl_certificate_key ${folder}/inside.key; proxy_ssl_protocols TLSv1.3;` : 'proxy_pass http://next;'}
  } }
}
`,
    )
    return spawn('nginx', ['-p', folder, '-c', file], { stdio: ['ignore', 'ignore', 'inherit'] })
  }
  const certificate = (name: string): string =>
    `ssl_certificate ${folder}/${name}.pem; ssl_certificate_key ${folder}/${name}.key; ssl_protocols TLSv1.2 TLSv1.3; ssl_session_tickets off;`
  return [
    configure('outside', `127.0.0.1:${inside}`, `listen 127.0.0.1:${outside} ssl; ${certificate('outside')}`),
    configure(
      'inside',
      `127.0.0.1:${backend}`,
      `listen 127.0.0.1:${inside} ssl; ${certificate('inside')} ssl_client_certificate ${folder}/root.pem; ssl_verify_client on; ssl_verify_depth 3;`,
    ),
  ]
}

function startCaddy(folder: string, { outside, inside, backend }: Ports): ChildProcess[] {
  const run = (name: string, site: string): ChildProcess => {
    const file = join(folder, `Caddyfile-${name}`)
    writeFileSync(file, `{\n  admin off\n  auto_https off\n}\n${site}`)
    const env = {
      PATH: process.env.PATH,
      HOME: folder,
      XDG_DATA_HOME: folder,
      XDG_CONFIG_HOME: folder,
      GOMAXPROCS: '1',
    }
    return spawn(CADDY, ['run', '--adapter', 'caddyfile', '--config', file], { env, stdio: 'ignore' })
  }
  return [
    run(
      'outside',
      `https://:${outside} {
  bind 127.0.0.1
  tls ${folder}/outside.pem ${folder}/outside.key
  reverse_proxy https://127.0.0.1:${inside} {
    transport http {
      tls_client_auth ${folder}/inside.pem ${folder}/inside.key
      tls_insecure_skip_verify
      tls_server_name shop.example
      keepalive_idle_conns_per_host 64
    }
  }
}
`,
    ),
    run(
      'inside',
      `https://:${inside} {
  bind 127.0.0.1
  tls ${folder}/inside.pem ${folder}/inside.key {
    client_auth {
      mode require_and_verify
      trusted_ca_cert_file ${folder}/root.pem
    }
  }
  reverse_proxy http://127.0.0.1:${backend}
}
`,
    ),
  ]
}

function proxyOf(label: string, port: number, roots: readonly number[], outsideId: () => number): ProxyUnderTest {
  return {
    label,
    port,
    cpuMs: () => roots.flatMap(treeOf).reduce((sum, pid) => sum + cpuMs(pid), 0),
    memoryBytes: () => residentBytes(outsideId()),
  }
}

function treeOf(pid: number): number[] {
  return [pid, ...childrenOf(pid).flatMap(treeOf)]
}

/** Returns the last process in the tree, because nginx serves requests from a child process. */
function lastOf(pid: number): number {
  return treeOf(pid).at(-1) as number
}

async function ended(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  child.kill('SIGTERM')
  await once(child, 'exit')
}

function isOpen(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1', () => {
      socket.destroy()
      resolve(true)
    })
    socket.once('error', () => resolve(false))
  })
}
