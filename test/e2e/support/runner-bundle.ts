import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { build } from 'esbuild'

const root = resolve(import.meta.dirname, '../../..')

/** The service runner, bundled from the current sources as in a release. Unbundled, it would start five times more slowly. */
export interface RunnerBundle {
  entry: string
  loader: string
  sdkUrl: string
  directory: string
}

let made: Promise<RunnerBundle> | undefined

/** Builds the bundle once per process. It is removed when the process exits. */
export function runnerBundle(): Promise<RunnerBundle> {
  made ??= makeBundle()
  return made
}

async function makeBundle(): Promise<RunnerBundle> {
  const directory = mkdtempSync(join(tmpdir(), 'p2p-host-'))
  process.once('exit', () => rmSync(directory, { recursive: true, force: true }))
  await build({
    entryPoints: {
      service: join(root, 'src/service/sdk/index.ts'),
      'service-host': join(root, 'bin/service-host.ts'),
      'service-loader': join(root, 'bin/service-loader.ts'),
    },
    outdir: directory,
    outExtension: { '.js': '.mjs' },
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    target: 'node24',
    conditions: ['source'],
    external: ['esbuild', 'lz4-napi'],
    banner: {
      js: `import { createRequire as __createRequire } from 'node:module'; const require = __createRequire(import.meta.url);`,
    },
    logLevel: 'warning',
  })
  return {
    entry: join(directory, 'service-host.mjs'),
    loader: join(directory, 'service-loader.mjs'),
    sdkUrl: pathToFileURL(join(directory, 'service.mjs')).href,
    directory,
  }
}
