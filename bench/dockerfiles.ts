/*
 * Deploys a Go server with a Dockerfile, which one worker builds and another runs, and then a one-line change. Both are timed until the gateway
 * serves the page, and compared with `docker buildx build` and `docker run` on an engine of their own. Each round has a new cluster and empty
 * engines, so both sides pull the base images, from a registry on loopback.
 *   node --conditions=source bench/dockerfiles.ts [--rounds 3]
 */
import './support/prepare.ts'
import { busyboxImage, startBuilder, startEngine, type TestEngine } from '../test/e2e/support/engine.ts'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { parseArgs } from 'node:util'
import { GO } from '../scripts/parts.ts'
import { freePort } from '../test/e2e/support/node-process.ts'
import { pushImage, startRegistry } from '../test/e2e/support/registry.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { temporaryDirectory } from '../test/support/temporary-directory.ts'
import { compare, execute, runRounds, startBuildCluster, untilServed } from './support/timed-builds.ts'

const { values: flags } = parseArgs({ options: { rounds: { type: 'string', default: '3' } } })

function appFiles(registry: string, heading: string): Record<string, string> {
  return {
    Dockerfile: `FROM ${registry}/golang:1 AS build
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/root/.cache/go-build CGO_ENABLED=0 go build -o /server .

FROM ${registry}/busybox:1
COPY --from=build /server /server
USER 1000
EXPOSE 8080
CMD ["/server"]
`,
    'go.mod': 'module app\n\ngo 1.22\n',
    'main.go': `package main

import (
	"html/template"
	"log"
	"net/http"
)

func main() {
	page := template.Must(template.New("").Parse("<h1>${heading}</h1><p>{{.Host}}</p>"))
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { page.Execute(w, r) })
	log.Fatal(http.ListenAndServe(":8080", nil))
}
`,
  }
}

/** BusyBox, and on top of it Go's complete distribution, as in `golang:alpine`. */
async function pushBases(registry: string): Promise<void> {
  const { config, layers } = await busyboxImage({ Env: ['PATH=/bin:/go/bin', 'HOME=/root', 'GOPATH=/root/go'] })
  const { stdout: go } = await execute('tar', ['-C', dirname(GO), '-c', 'go'], { encoding: 'buffer', maxBuffer: 1e9 })
  await pushImage(`${registry}/busybox`, '1', { config: JSON.parse(config), layers })
  await pushImage(`${registry}/golang`, '1', { config: JSON.parse(config), layers: [...layers, go] })
}

/** @returns the seconds until the app's page has the words */
async function byHand(engine: TestEngine, cwd: string, words: string): Promise<number> {
  const port = await freePort()
  const script = `docker buildx build --tag app . && docker run --detach --publish 127.0.0.1:${port}:8080 app`
  const env = { ...process.env, PATH: '/usr/bin', DOCKER_HOST: `unix://${engine.socketPath}` }
  const started = execute('sh', ['-c', script], { cwd, env })
  const seconds = await untilServed(port, words, started)
  await started
  return seconds
}

function empty({ docker }: TestEngine): void {
  for (const id of docker('ps', '--all', '--quiet').split('\n').filter(Boolean)) docker('rm', '--force', id)
  for (const kind of ['system', 'volume']) docker(kind, 'prune', '--all', '--force')
}

const ofNodes = await startEngine('docker')
await withCleanup(async (t) => {
  const directory = temporaryDirectory(t, 'p2p-bench-')
  const ofUser = await startBuilder(ofNodes, join(directory, 'engine'))
  t.after(() => ofUser.stop())
  const registry = await startRegistry(t, directory)
  await pushBases(registry)
  await runRounds(Number(flags.rounds), async (cleanup, round) => {
    for (const engine of [ofNodes, ofUser]) cleanup.after(() => empty(engine))
    const cluster = await startBuildCluster(cleanup, { container_engine: `unix://${ofNodes.socketPath}` })
    const own = join(cluster.cwd, 'by-hand')
    const deployed = join(cluster.cwd, 'app')
    for (const row of ['First build', 'One-line change']) {
      for (const folder of [own, deployed]) {
        mkdirSync(folder, { recursive: true })
        for (const [name, text] of Object.entries(appFiles(registry, row))) writeFileSync(join(folder, name), text)
      }
      await compare(cluster, { row, round, byHand: () => byHand(ofUser, own, row) })
    }
  })
})
