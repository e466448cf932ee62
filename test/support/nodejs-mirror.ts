import { hash } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'

/**
 * Serves one release as the downloads of the Node.js project are laid out.
 * @param archives by architecture
 * @returns `files`, by path, which a test may change
 */
export async function startNodejsMirror(
  t: { after(cleanup: () => void): void },
  version: string,
  archives: Record<string, Uint8Array>,
): Promise<{ url: string; files: Map<string, Uint8Array | string> }> {
  const files = new Map<string, Uint8Array | string>()
  const lines = [`${hash('sha256', 'other')}  node-v${version}-linux-x64.tar.xz\n`]
  for (const [architecture, bytes] of Object.entries(archives)) {
    const name = `node-v${version}-linux-${architecture}.tar.gz`
    files.set(`/v${version}/${name}`, bytes)
    lines.push(`${hash('sha256', bytes)}  ${name}\n`)
  }
  for (const folder of [`v${version}`, `latest-v${Number.parseInt(version, 10)}.x`])
    files.set(`/${folder}/SHASUMS256.txt`, lines.join(''))

  const server = createServer(({ url = '' }, response) =>
    response.writeHead(files.has(url) ? 200 : 404).end(files.get(url)),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, files }
}
