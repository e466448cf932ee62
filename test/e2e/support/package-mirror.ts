/*
 * A mirror with the packages of one app in the gallery (scripts/download-packages.sh). The machine and the base images are configured to use it,
 * so that a project needs no setting for it. It works only in the namespaces of engine.ts, after `prepareMachine` or `startEngine`.
 */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { createReadStream, existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { dirname, join } from 'node:path'
import { GO } from '../../../scripts/parts.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import type { TestEngine } from './engine.ts'
import type { Cleanup } from './node-process.ts'

/** An address of this network namespace. The build of an image cannot reach 127.0.0.1. */
const ADDRESS = '10.201.0.1'
const PORT = 3_141
const ORIGIN = `http://${ADDRESS}:${PORT}`

const GO_VARIABLES = [`GOPROXY=${ORIGIN}/go`, 'GOSUMDB=off']
/** The package managers' files in /etc. */
const SETTINGS = {
  'pip.conf': `[global]\nindex-url = ${ORIGIN}/simple\ntrusted-host = ${ADDRESS}\ndisable-pip-version-check = true\n`,
  'uv/uv.toml': `index-url = "${ORIGIN}/simple"\n`,
  'maven/mirror.xml': `<settings><mirrors><mirror><id>test</id><mirrorOf>*</mirrorOf><url>${ORIGIN}/maven</url></mirror></mirrors></settings>`,
  // Without its optimising compiler, Java needs much less CPU time for a short build.
  mavenrc: 'MAVEN_OPTS="$MAVEN_OPTS -XX:TieredStopAtLevel=1"\nset -- --global-settings /etc/maven/mirror.xml "$@"\n',
}

export const PYTHON_INDEX = `${ORIGIN}/simple`

/** Serves a folder of packages, and makes this machine's package managers use it. @returns the paths of the downloads, as they happen */
export async function startMirror(cleanup: Cleanup, packages: string): Promise<string[]> {
  assert.match(readFileSync('/proc/self/mounts', 'utf8'), /^overlay \/etc .*p2p-engine-/m, '/etc must be private')

  const downloads: string[] = []
  const server = createServer((request, response) => {
    const path = join('/', decodeURIComponent(request.url ?? ''))
    const project = /^\/simple\/([^/]+)/.exec(path)?.[1]
    if (project !== undefined)
      return void response.setHeader('content-type', 'text/html').end(indexPage(packages, project))

    const stats = statSync(join(packages, path), { throwIfNoEntry: false })
    if (!stats?.isFile()) return void response.writeHead(404).end()

    downloads.push(path)
    createReadStream(join(packages, path)).pipe(response.writeHead(200, { 'content-length': stats.size }))
  })

  execFileSync('ip', ['address', 'replace', ADDRESS, 'dev', 'lo'])
  await once(server.listen(PORT, ADDRESS), 'listening')
  cleanup.after(() => server.close().closeAllConnections())

  writeSettings('/etc')
  if (existsSync(GO)) {
    writeFileSync('/etc/go.env', GO_VARIABLES.join('\n'))
    execFileSync('mount', ['--bind', '/etc/go.env', join(GO, '../go/go.env')])
  }
  return downloads
}

/** Lists a project's wheels as PEP 503 asks. */
function indexPage(packages: string, project: string): string {
  const projectOf = (wheel: string): string => wheel.replace(/-.*/, '').replaceAll(/[_.]+/g, '-').toLowerCase()
  const wheels = readdirSync(join(packages, 'python')).filter((wheel) => projectOf(wheel) === project)
  return `<!DOCTYPE html>${wheels.map((wheel) => `<a href="/python/${wheel}">${wheel}</a>`).join('')}`
}

function writeSettings(directory: string): void {
  for (const [name, content] of Object.entries(SETTINGS)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true })
    writeFileSync(join(directory, name), content)
  }
}

/** Adds a layer to an image, with which its package managers use the mirror. */
export function useMirrorInImage(cleanup: Cleanup, engine: TestEngine, tag: string): void {
  const directory = join(temporaryDirectory(cleanup, 'p2p-mirror-'), 'etc')
  writeSettings(directory)

  const container = engine.docker('create', tag, 'sh')
  engine.docker('cp', directory, `${container}:/`)
  engine.docker('commit', `--change=ENV ${GO_VARIABLES.join(' ')}`, container, tag)
}

/** Makes an app's Maven wrapper, if it has one, download Maven from the mirror. */
export function useMirrorInWrapper(folder: string): void {
  const file = join(folder, '.mvn/wrapper/maven-wrapper.properties')
  if (existsSync(file))
    writeFileSync(file, readFileSync(file, 'utf8').replaceAll(/https:\S+\/maven2/g, `${ORIGIN}/maven`))
}
