import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

/*
 * Paths of P2P Core's own files. This module runs from src/platform/ in tests and from dist/ or dist/chunks/ when built, so it detects the layout
 * from neighbouring files.
 */

const here = new URL('.', import.meta.url)
const isSource = existsSync(new URL('../service/sdk/index.ts', here))
const dist = isSource
  ? new URL('../../dist/', here)
  : existsSync(new URL('service.js', here))
    ? here
    : new URL('../', here)

/** Returns the URL that `p2p-core/service` resolves to inside services. */
export function sdkUrl(): string {
  return (isSource ? new URL('../service/sdk/index.ts', here) : new URL('service.js', dist)).href
}

/** Returns the entry point of a service's process or thread. */
export function serviceProcessEntry(): { entry: string; loader: string; nodeArgs: string[]; readable: string[] } {
  if (!isSource)
    return {
      entry: fileURLToPath(new URL('service-host.js', dist)),
      loader: fileURLToPath(new URL('service-loader.js', dist)),
      nodeArgs: [],
      readable: [fileURLToPath(dist)],
    }
  const root = new URL('../../', here)
  return {
    entry: fileURLToPath(new URL('bin/service-host.ts', root)),
    loader: fileURLToPath(new URL('bin/service-loader.ts', root)),
    nodeArgs: ['--conditions=source'],
    readable: ['bin', 'src', 'node_modules', 'package.json'].map((name) => fileURLToPath(new URL(name, root))),
  }
}

/** Returns the command for the gateway process, which may read only P2P Core's own files and cannot spawn processes. */
export function gatewayLaunchCommand(): { command: string; args: string[] } {
  const { nodeArgs, readable } = serviceProcessEntry()
  const entry = isSource ? new URL('../../bin/gateway.ts', here) : new URL('gateway.js', dist)
  const { allowedNodeEnvironmentFlags: flags } = process
  return {
    command: process.execPath,
    args: [
      ...nodeArgs,
      `--max-old-space-size=${GATEWAY_MEMORY_MB}`,
      `--max-semi-space-size=${GATEWAY_YOUNG_MB}`,
      HEAP_GROWTH,
      '--permission',
      ...readable.map((path) => `--allow-fs-read=${path}`),
      // Node.js 24 has no network permission and always allows network access.
      ...(flags.has('--allow-net') ? ['--allow-net', '--disable-warning=ExperimentalWarning'] : []),
      fileURLToPath(entry),
    ],
  }
}

const GATEWAY_MEMORY_MB = 512
/**
 * For processes that pass on much data. V8 counts buffers towards the growth of their small heap, and by default would run a full garbage
 * collection after every 10 MB. That costs more than encrypting the data.
 */
const HEAP_GROWTH = '--heap-growing-percent=300'
/**
 * Size of V8's young generation in the gateway process. It is kept small because the buffers of proxied requests are freed only when the young
 * generation fills up. With a larger size, 64 MB of buffers would accumulate first and trigger a full garbage collection.
 */
const GATEWAY_YOUNG_MB = 1

/** Returns the entry point of the backup process. */
export function backupProcessEntry(): { entry: string; nodeArgs: string[] } {
  if (!isSource) return { entry: fileURLToPath(new URL('backup-process.js', dist)), nodeArgs: [] }
  return { entry: fileURLToPath(new URL('../node/backup/process.ts', here)), nodeArgs: ['--conditions=source'] }
}

/** Returns the command that starts the build tool, and the files that it needs. */
export function buildTool(): { command: string[]; readable: string[] } {
  const { nodeArgs, readable } = serviceProcessEntry()
  const entry = isSource ? new URL('../builds/tool/main.ts', here) : new URL('build-tool.js', dist)
  // A package's native part is beside it.
  const packages = ['zod', 'lz4-napi', 'esbuild'].flatMap((name) => installedPackage(name)?.folder ?? []).map(dirname)
  // A release from an upgrade reaches the packages through links in its own node_modules.
  const ownFiles = ['package.json', 'node_modules'].map((name) => join(releaseDirectory(), name)).filter(existsSync)
  return {
    command: [process.execPath, ...nodeArgs, HEAP_GROWTH, fileURLToPath(entry)],
    readable: [...readable, ...ownFiles, ...packages],
  }
}

/** Returns the command that deploys the checkout of a push, and the files that it needs. */
export function pushClient(): { command: string[]; readable: string[] } {
  const entry = isSource ? new URL('../cli/deploy/push-client.ts', here) : new URL('push-client.js', dist)
  const command = [process.execPath, ...serviceProcessEntry().nodeArgs, fileURLToPath(entry)]
  return { command, readable: buildTool().readable }
}

/** Returns the command that runs the script of `p2p exec --script`, and the files that it needs. */
export function scriptHost(isPython: boolean): { command: string[]; readable: string[] } {
  if (isPython)
    return { command: ['python3', '-B', join(pythonDirectory(), 'script_host.py')], readable: [pythonDirectory()] }

  const entry = isSource ? new URL('../../bin/script-host.ts', here) : new URL('script-host.js', dist)
  const command = [process.execPath, ...serviceProcessEntry().nodeArgs, fileURLToPath(entry)]
  return { command, readable: buildTool().readable }
}

/** Returns the command that reads a catalogue of templates, and the files that it needs. */
export function templateTool(): { command: string[]; readable: string[] } {
  const entry = isSource ? new URL('../templates/tool/main.ts', here) : new URL('template-tool.js', dist)
  const command = [process.execPath, ...serviceProcessEntry().nodeArgs, fileURLToPath(entry)]
  return { command, readable: buildTool().readable }
}

/** Returns the arguments with which Node.js prints the methods of a service in its source folder. */
export function describeToolArgs(): string[] {
  const entry = isSource ? new URL('../service/describe-tool.ts', here) : new URL('describe-tool.js', dist)
  return [...serviceProcessEntry().nodeArgs, '--import', 'p2p-core/decorators', fileURLToPath(entry)]
}

/** Returns the script that examines what instances have written. It imports no package. */
export function writesToolPath(): string {
  return fileURLToPath(isSource ? new URL('../runtime/writes/tool/main.ts', here) : new URL('writes-tool.js', dist))
}

/** Returns the entry point of a coordinator's log store threads. */
export function logStoreThreadUrl(): URL {
  return isSource ? new URL('../telemetry/logs/thread/main.ts', here) : new URL('log-store-thread.js', dist)
}

/** Returns the entry point of the threads that unpack large bundles. */
export function folderThreadUrl(): URL {
  return isSource ? new URL('../bundles/archive/thread/main.ts', here) : new URL('folder-thread.js', dist)
}

/** Returns the directory with the package `layers`, and with the entry point of a Python service's process. */
export function pythonDirectory(): string {
  return fileURLToPath(isSource ? new URL('../../python', here) : new URL('python', dist))
}

/** Returns the directory of the API pages' scripts and styles. */
export function assetsDirectory(): string {
  return fileURLToPath(new URL('assets/', dist))
}

/** Returns the directory of the running release, which contains package.json, dist and bin. */
export function releaseDirectory(): string {
  return dirname(fileURLToPath(new URL('package.json', isSource ? new URL('../../', here) : new URL('../', dist))))
}

/** Returns the path of the installed launcher, which also starts releases delivered by an upgrade. */
export function launcherPath(): string {
  return isSource ? join(releaseDirectory(), 'bin', 'p2p.cjs') : (process.argv[1] as string)
}

/** Returns the directory of the installed release, which is not the running one after `p2p upgrade`. */
export function installedDirectory(): string {
  return dirname(dirname(realpathSync(launcherPath())))
}

/**
 * Resolves a package from a directory as Node.js would. Returns undefined if it is not installed.
 * @param from defaults to the directory of the running release
 */
export function installedPackage(
  name: string,
  from = releaseDirectory(),
): { folder: string; version: string } | undefined {
  for (let at = from; ; at = dirname(at)) {
    const folder = join(at, 'node_modules', name)
    if (existsSync(join(folder, 'package.json'))) {
      const { version } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as { version: string }
      return { folder: realpathSync(folder), version }
    }
    if (at === dirname(at)) return undefined
  }
}
