import { mkdir, readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { dirname, join, posix, resolve } from 'node:path'
import { type ContainerPath, readContainerFile } from '../containers/container-files.ts'
import type { DataFindings } from '../contract/written-data.ts'
import { findingsOf, layerStoreOf, runTool } from './run-tool.ts'
import type { Layers, ToolRequest } from './tool/examine.ts'
import { enclosingFolders, isAmongData, isIgnoredFolder, isSearchedLast, parentOf } from './tool/recognise.ts'

/** Each file costs a request to the engine. */
const FETCHED_FILES_MAX = { running: 200, stopped: 5_000 }
/** The next flat object of a JSON array. */
const CHANGE = /[\s,[]*(\{(?:[^"{}]|"(?:[^"\\]|\\.)*")*\})/gy
const CHANGE_KINDS = { modified: 0, deleted: 2 }

type ContainerAccess = Omit<ContainerPath, 'path'>

/** Finds the layers of a running container. With the containerd image store, the engine does not report them. */
export async function layersOfProcess(pid: number): Promise<Layers | undefined> {
  const mounts = await readFile(`/proc/${pid}/mountinfo`, 'utf8').catch(() => '')
  const [, lowers, upper] = /^(?:\S+ ){4}\/ .* - overlay .*\blowerdir=([^,]+),upperdir=(\/[^,\\]+),/m.exec(mounts) ?? []
  if (lowers === undefined || upper === undefined) return undefined

  // An engine shortens the paths of an image with many layers.
  return { upper, lowers: lowers.split(':').map((lower) => resolve(layerStoreOf(upper), lower)) }
}

/**
 * Examines a container whose layers cannot be read, by fetching the files that its engine lists as changed. That is
 * slow: Docker compares every file of the image.
 * @param upper a path for a temporary directory
 */
export async function examineChanges(
  access: ContainerAccess,
  upper: string,
  { entriesMax, copy, mounted }: Pick<ToolRequest, 'entriesMax' | 'copy' | 'mounted'>,
): Promise<DataFindings> {
  const { paths, modified, isComplete } = await listChanges(access, FETCHED_FILES_MAX[copy ? 'stopped' : 'running'])
  const tooLarge: string[] = []
  let leftBytes = copy?.bytesMax ?? 0

  await rm(upper, { recursive: true, force: true })
  await mkdir(upper, { recursive: true, mode: 0o700 })
  try {
    for (const path of paths) {
      await readContainerFile({ ...access, path: `/${path}` }, async (content, sizeBytes) => {
        await mkdir(dirname(join(upper, path)), { recursive: true })
        if (!copy) return writeBeginning(join(upper, path), content, sizeBytes)
        if (sizeBytes > leftBytes) return void tooLarge.push(`/${path}`)

        leftBytes -= sizeBytes
        await writeFile(join(upper, path), content)
      })
    }

    const request = {
      upper,
      lowers: [],
      entriesMax,
      mounted,
      unknownFolders: modified,
      copy: copy && { ...copy, mayLink: true },
    }
    const [result] = await runTool([request], access.signal)
    const findings = findingsOf(result)

    const omissions = [...findings.omissions]
    if (tooLarge.length > 0) omissions.push(`${tooLarge.join(', ').slice(0, 900)} (not enough space)`)
    if (!isComplete) omissions.push(`the files after /${paths.at(-1)?.slice(0, 900) ?? ''} (too many files)`)
    return { ...findings, omissions }
  } finally {
    await rm(upper, { recursive: true, force: true })
  }
}

/** Lists the changed paths that may be files with data. The response may be huge, so it is parsed as it arrives. */
async function listChanges(
  { client, container, signal }: ContainerAccess,
  countMax: number,
): Promise<{ paths: string[]; modified: string[]; isComplete: boolean }> {
  const response = await client.open('GET', `/containers/${container}/changes`, { signal })
  const kinds = new Map<string, number>()
  let isComplete = true
  let minorCount = 0

  for await (const { Path, Kind } of parseChanges(response.setEncoding('utf8'))) {
    const path = posix.resolve('/', Path).slice(1)
    if (Kind === CHANGE_KINDS.deleted || enclosingFolders(path).some(isIgnoredFolder)) continue

    // Temporary files, caches and logs have a limit of their own, so that they cannot hide the others.
    if (isMinor(path)) {
      if (minorCount >= countMax) continue
      minorCount++
    } else isComplete = kinds.size - minorCount < countMax
    if (!isComplete) break
    kinds.set(path, Kind)
  }

  const all = [...kinds.keys()]
  const parents = new Set(all.map(parentOf))
  const modified = all.filter((path) => kinds.get(path) === CHANGE_KINDS.modified)
  const files = all.filter((path) => !parents.has(path))
  return { paths: files.sort((a, b) => Number(isMinor(a)) - Number(isMinor(b))), modified, isComplete }
}

/** Whether a path is among temporary files, caches or logs, which matter only if they are databases. */
function isMinor(path: string): boolean {
  return isSearchedLast(path) && !isAmongData(path)
}

async function* parseChanges(chunks: AsyncIterable<string>): AsyncGenerator<{ Path: string; Kind: number }> {
  let rest = ''
  for await (const chunk of chunks) {
    rest += chunk
    let parsedLength = 0
    for (const [match, change = ''] of rest.matchAll(CHANGE)) {
      parsedLength += match.length
      yield JSON.parse(change) as { Path: string; Kind: number }
    }
    rest = rest.slice(parsedLength)
  }
  if (!/^(null|\[?\s*\])?$/.test(rest.trim())) throw new Error("The container engine's list of changes is malformed")
}

/** Writes a sparse file that has the first bytes and the size of the original. */
async function writeBeginning(path: string, content: AsyncIterable<Buffer>, sizeBytes: number): Promise<void> {
  const first = await content[Symbol.asyncIterator]().next()
  await writeFile(path, first.done ? '' : first.value)
  await truncate(path, sizeBytes)
}
