/*
 * npm run package: builds the release artifacts in dist-packages/. These are the npm package and, for each Linux architecture, an archive and
 * a Debian package with Node.js bundled. The builds are reproducible.
 * Options: --processor x64|arm64 (default: both), --output FOLDER
 */
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, statSync } from 'node:fs'
import { join, relative, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { layOutProgram, PROCESSORS, type Processor } from './lay-out-program.ts'
import { makeArchive } from './make-archive.ts'
import { DEBIAN_NAMES, makeDebianPackage } from './make-debian-package.ts'
import { runTool } from './run-tool.ts'
import { writeSharedFiles } from './write-shared-files.ts'

const root = resolve(import.meta.dirname, '../..')

async function makePackages(processors: readonly Processor[], output: string): Promise<void> {
  const packageJson = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
    version: string
    description: string
  }
  const { version } = packageJson
  mkdirSync(output, { recursive: true })
  const tarball = packForNpm(output)
  report(tarball)
  for (const processor of processors) {
    // Work inside the output directory, so that both share the same free space and moving the result is a rename.
    const workDirectory = mkdtempSync(join(output, '.making-'))
    try {
      const program = join(workDirectory, 'p2p-core')
      mkdirSync(program)
      layOutProgram(tarball, processor, program)
      await writeSharedFiles(join(program, 'share'), version)
      const archive = `p2p-core-${version}-linux-${processor}.tar.gz`
      makeArchive(join(workDirectory, archive), workDirectory, 'p2p-core')
      const debian = `p2p-core_${version}_${DEBIAN_NAMES[processor]}.deb`
      makeDebianPackage(join(workDirectory, debian), program, join(workDirectory, 'debian'), {
        ...packageJson,
        processor,
      })
      for (const name of [archive, debian]) {
        renameSync(join(workDirectory, name), join(output, name))
        report(join(output, name))
      }
    } finally {
      rmSync(workDirectory, { recursive: true, force: true })
    }
  }
}

/** Packs the existing build without running scripts. */
function packForNpm(output: string): string {
  const args = ['pack', '--ignore-scripts', '--json', '--pack-destination', output]
  const [{ filename }] = JSON.parse(runTool('npm', args, root)) as [{ filename: string }]
  return join(output, filename)
}

/** Prints the path with a leading `./`, because npm treats `folder/file.tgz` as a GitHub repository. */
function report(file: string): void {
  const path = relative('', file)
  const size = (statSync(file).size / 1_048_576).toFixed(1).padStart(6)
  console.log(`${size} MiB  ${path.startsWith('..') ? file : `./${path}`}`)
}

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: { processor: { type: 'string' }, output: { type: 'string', default: join(root, 'dist-packages') } },
  })
  const chosen = PROCESSORS.filter((processor) => values.processor === undefined || values.processor === processor)
  if (process.platform !== 'linux') throw new Error('Linux packages can only be built on Linux')
  if (chosen.length === 0)
    throw new Error(`Invalid --processor "${values.processor}": expected ${PROCESSORS.join(' or ')}`)
  await makePackages(chosen, resolve(values.output))
}

// Ctrl-C stops the running tool, and the work directory is then removed as after any other failure.
process.on('SIGINT', () => {})
try {
  await main()
} catch (error) {
  console.error(`Packaging failed: ${error instanceof Error ? error.message : String(error)}`)
  process.exitCode = 1
}
