import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmodSync, cpSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { rootCertificates } from 'node:tls'
import { systemTools } from '../../../src/runtime/processes/system-tools.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { markerSearch, plantMarkers } from '../support/markers.ts'
import { freePort, P2P, startNode } from '../support/node-process.ts'
import { service } from '../support/service-node.ts'

const { bwrap } = await systemTools()
const skip = (bwrap === undefined && 'needs bubblewrap') || (process.getuid?.() !== 0 && 'needs root')

/** A system directory, which sandboxes show. The node has its own mount namespace, in which the test's directory is mounted there. */
const SYSTEM = '/usr/local/src'
const USERS = {
  root: [0],
  'an unprivileged user': [65_534],
  'a member of a second group': [65_534, 4_242],
}

for (const [who, [uid, group]] of Object.entries(USERS)) {
  test(`services without grants find nothing of a node that runs as ${who}, or of its other services`, {
    skip,
  }, async (t) => {
    const root = temporaryDirectory(t, 'p2p-mark-')
    const markers = await plantMarkers(t, root, ['configuration', 'read', 'written'], SYSTEM)
    const write = (path: string, text: string, mode = 0o644): void => {
      mkdirSync(dirname(join(root, path)), { recursive: true })
      writeFileSync(join(root, path), text, { mode })
    }
    // The node does not know this directory. Only its socket and its private file are hidden.
    const unknown = (await plantMarkers(t, join(root, 'other'), [], join(SYSTEM, 'other'))).directories[0] as string
    const privateFile = join(unknown.slice(SYSTEM.length), 'file')
    write(privateFile, 'private', group ? 0o640 : 0o600)
    // etcd_path excludes the keys of an external etcd, so each run sets one or the other.
    const unset = uid === 0 ? /etcd_path/ : /etcd_\w+_file/
    const directories = [...markers.directories.filter((path) => !unset.test(path)), unknown]

    const closed = `https://127.0.0.1:${await freePort()}`
    const config: Record<string, unknown> = {
      node_id: 'coordinator-1',
      coordinator_mode: true,
      bind_address: '127.0.0.1',
      port: 0,
      challenge_port: 0,
      ...(uid === 0 && { etcd_endpoints: [closed] }),
      backup: { every: '6h' },
      alerts: {},
      acme: { directory: closed },
      oidc: { issuer: closed, client_id: 'p2p', roles: { staff: 'viewer' } },
    }
    for (const [key, path] of Object.entries(markers.paths)) {
      if (unset.test(key)) continue
      const [outer = '', inner] = key.split('.')
      const value = key === 'container_engine' ? `unix://${path}` : path
      config[outer] = inner === undefined ? value : { ...(config[outer] as object), [inner]: value }
      if (path.endsWith('/file') && key !== 'plot_file') write(join(key, 'file'), rootCertificates[0] as string)
    }
    write(
      'configuration/file',
      Object.entries(config)
        .map(([key, value]) => `${key}: ${JSON.stringify(value)}\n`)
        .join(''),
    )

    const add = (name: string, files: Record<string, string>, manifest: object): void => {
      const all = {
        ...files,
        'manifest.json': JSON.stringify(manifest),
        'search.sh': markerSearch({ directories }).replace('found:', `${name} found:`),
      }
      for (const [file, text] of Object.entries(all)) write(join('services_directory', name, file), text)
    }
    const exec = { command: 'sh', args: ['-c', 'sh search.sh; exec sleep 600'] }
    const dependsOn = [{ service: 'granted' }]
    const running = (name: string, code: string) => ({
      'main.ts': service(name, '', `async initialize() { ${code} },`),
    })
    add('granted', {}, { exec, permissions: { read: [`${SYSTEM}/read`], write: [`${SYSTEM}/written`] } })
    add('script', {}, { exec, dependsOn })
    const forking = `console.log((await import('node:child_process')).execSync('sh search.sh').toString())`
    add('forking', running('forking', forking), { dependsOn })
    // The sandbox covers a socket with a device, so the path still exists.
    const reading = `const { statSync } = await import('node:fs')
      const paths = ${JSON.stringify(directories)}.flatMap((path) => [path + '/marker', path + '/marker.sock'])
      console.log(['typescript found:', ...paths.filter((path) => { try { return !statSync(path).isCharacterDevice() } catch {} })].join(' '))`
    add('typescript', running('typescript', reading), { dependsOn })

    // The installed package is in a directory that only root can enter.
    cpSync(join(P2P, '../../..'), join(root, 'node_modules'), { recursive: true })
    chmodSync(root, 0o755)
    execFileSync('chown', ['-R', `${uid}:${uid}`, root])
    if (group) execFileSync('chown', [`0:${group}`, join(root, privateFile)])
    const asUser = `setpriv --reuid ${uid} --regid ${uid} ${group ? `--groups ${group}` : '--clear-groups'}`
    const prefix = ['unshare', '--mount', 'sh', '-c', `mount --bind "$0" ${SYSTEM} && exec ${asUser} "$@"`, root]
    const node = startNode(t, `${SYSTEM}/configuration/file`, {
      prefix,
      command: `${SYSTEM}/node_modules/p2p-core/bin/p2p.cjs`,
      env: { HOME: '/nonexistent' },
    })
    await node.ready()
    const foundBy = async (name: string): Promise<string[]> => {
      const line = new RegExp(`${name} found:((?: /[\\w./]+)*)[^\\n]*\\n`)
      const failure = /event=service-ended/
      await new Promise<void>((resolve) => node.whenWritten(new RegExp(`${line.source}|${failure.source}`), resolve))
      return (line.exec(node.output())?.[1] ?? assert.fail(node.output())).split(' ').slice(1)
    }
    const ofGrants = ['read', 'written'].flatMap((name) => [
      `${SYSTEM}/${name}/marker`,
      `${SYSTEM}/${name}/marker.sock`,
    ])
    assert.deepEqual(await foundBy('granted'), [...ofGrants, `${unknown}/marker`])
    assert.deepEqual(await foundBy('script'), [`${unknown}/marker`])
    assert.deepEqual(await foundBy('forking'), [`${unknown}/marker`])
    assert.deepEqual(await foundBy('typescript'), [`${unknown}/marker`])
    await node.stop()
  })
}
