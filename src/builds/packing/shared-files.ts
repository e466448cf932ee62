import { lstatSync, readFileSync, realpathSync, statSync } from 'node:fs'
import { dirname, join, posix, relative, sep } from 'node:path'
import { utf8 } from '../../base/binary/bytes.ts'
import { isCredentialName } from '../../base/secrets/credential-name.ts'
import { isAtOrBelow, isWithin } from '../../base/system/is-within.ts'
import { firstNames } from '../../base/text/first-names.ts'
import { BUNDLE_LIMITS } from '../../bundles/archive/bundle-limits.ts'
import { nameFault } from '../../bundles/archive/entry-name.ts'
import { exclusionOf } from '../../bundles/archive/exclusions.ts'
import { fileOnDisk, generatedFile, type PackedFile, readable } from '../../bundles/archive/packed-file.ts'
import {
  credentialIn,
  type FileReference,
  fileReferences,
  importedFile,
  importsOf,
  isModule,
  isRelative,
  mayReadOtherFiles,
  readSource,
  referencedFiles,
  relativeImport,
} from '../../service/index.ts'
import { isInCheckout } from './git.ts'
import { type IgnoredFiles, ignoredFiles } from './ignored-files.ts'

/** Bundle directory for files that a service uses from outside its own folder. */
const SHARED_FOLDER = '_shared'
/** A path that leads to more files is more likely a folder of data than one of templates. */
const FILES_PER_REFERENCE_MAX = 1_000
/** Outside the service's folder, a file is left out on a mere suspicion, because the user has not put it there to be deployed. */
const PRIVATE_NAME = /^\.(git|p2p)$|^\.?(secrets?|credentials?|keys?)(\.(json|ya?ml|toml|txt))?$|\.(key|p12|pfx)$/i
const NAMES_SHOWN_MAX = 8

interface Module {
  source: string
  imports: { specifier: string; index: number; file: string }[]
  /** Those that begin or end outside the service's folder, and lead to packed files. */
  references: FileReference[]
}

export interface SharedFiles {
  /** Maps each module's path on disk to its path in the bundle. */
  places: Map<string, string>
  /** Without final full stops. */
  notes: string[]
}

/**
 * Adds the files outside the folder that the service's modules import or read, such as `../shared/mail.ts` and the template beside it. They get
 * their own directory in the bundle, and the paths in both directions are rewritten to match.
 * @param folder real path
 */
export async function addShared(folder: string, files: Map<string, PackedFile>): Promise<SharedFiles> {
  const own = [...files.keys()].filter((path) => isScript(path) && !path.includes('node_modules/'))
  const search = new SharedSearch(folder)
  await search.follow(own.map((path) => join(folder, path)))

  const { modules } = search
  const others = search.read.union(search.imported)
  const referenced = [...modules.values()].flatMap(({ references }) => references.map(({ path }) => join(path, '_')))
  const top = commonFolder([folder, ...modules.keys(), ...others, ...referenced])
  const placeOf = (file: string): string =>
    slashed(isWithin(file, folder) ? relative(folder, file) : join(SHARED_FOLDER, relative(top, file)))

  for (const file of others) files.set(placeOf(file), fileOnDisk(placeOf(file), realpathSync(file), statSync(file)))
  for (const [file, module] of modules) {
    const text = movedSource(file, module, folder, placeOf)
    // `readSource` rewrites path aliases too, because they may lead out of the folder.
    if (!files.has(placeOf(file)) || text !== readFileSync(file, 'utf8'))
      files.set(placeOf(file), generatedFile(placeOf(file), utf8(text)))
  }
  return { places: new Map([...modules.keys()].map((file) => [file, placeOf(file)])), notes: search.notes() }
}

function movedSource(file: string, module: Module, folder: string, placeOf: (file: string) => string): string {
  const crosses = (target: string): boolean => isWithin(file, folder) !== isWithin(target, folder)
  const pathTo = (target: string, from = placeOf(file)): string => relativeImport(from, placeOf(target) || '.')
  const edits = [
    ...module.imports
      .filter(({ file: target }) => crosses(target))
      .map(({ specifier, index, file: target }) => ({ index, length: specifier.length, text: pathTo(target) })),
    ...module.references
      .filter(({ path }) => crosses(path))
      .map((each) => ({ ...each, text: each.rewritten(pathTo(each.path, each.isFromRoot && 'main.ts')) })),
  ]

  let text = module.source
  for (const edit of edits.sort((a, b) => b.index - a.index))
    text = text.slice(0, edit.index) + edit.text + text.slice(edit.index + edit.length)
  return text
}

/** Follows the imports and paths of a service's modules, and decides which of the files that they read may be packed. */
class SharedSearch {
  readonly modules = new Map<string, Module>()
  /** The other files outside the folder that the modules import, such as JSON. */
  readonly imported = new Set<string>()
  /** The files outside the folder that the modules read. */
  readonly read = new Set<string>()
  readonly #folder: string
  /** Why a file is not packed, by its path. */
  readonly #withheld = new Map<string, string>()
  readonly #untraced: string[] = []
  readonly #ignored = new Map<string, Promise<IgnoredFiles>>()

  constructor(folder: string) {
    this.#folder = folder
  }

  async follow(own: readonly string[]): Promise<void> {
    const queue = new Set(own)
    for (const path of queue) {
      const source = readSource(path)
      const imports = importsOf(source).flatMap(({ specifier, index }) => {
        const file = isRelative(specifier) ? importedFile(specifier, path) : undefined
        return file === undefined ? [] : [{ specifier, index, file }]
      })
      const references = await this.#usableReferences(path, source)
      this.modules.set(path, { source, imports, references })

      for (const { file } of imports.filter((each) => !isWithin(each.file, this.#folder))) {
        if (isScript(file)) queue.add(file)
        else this.imported.add(file)
      }
      for (const file of this.read) if (isScript(file)) queue.add(file)
    }
  }

  notes(): string[] {
    const names = (paths: Iterable<string>): string =>
      firstNames(
        [...paths].map((path) => slashed(relative(this.#folder, path))),
        NAMES_SHOWN_MAX,
      )
    const withheld = Map.groupBy(this.#withheld.keys(), (path) => this.#withheld.get(path))
    return [
      ...(this.read.size === 0
        ? []
        : [`Packed from outside the folder, for the code that reads it: ${names(this.read)}`]),
      ...[...withheld].map(
        ([why, paths]) =>
          `Warning: the service's code reads ${names(paths)}, which is not packed, because ${why}. Pass a credential as a secret. Move any other file into the service's folder, and list it in "files"`,
      ),
      ...(this.#untraced.length === 0
        ? []
        : [
            `Warning: ${names(this.#untraced)} may read files beside it that are not packed, because their paths are computed. Name the file or its folder, as in new URL('./templates/', import.meta.url)`,
          ]),
    ]
  }

  async #usableReferences(module: string, source: string): Promise<FileReference[]> {
    const isShared = !isWithin(module, this.#folder)
    const all = fileReferences(module, source, this.#folder)
    const usable = all.filter(({ path }) => isShared && isWithin(path, this.#folder))

    let isAnyFound = usable.length > 0
    for (const reference of all.filter(({ path }) => !isWithin(path, this.#folder))) {
      const found = referencedFiles(reference, this.#folder).filter((file) => !isWithin(file, this.#folder))
      isAnyFound ||= found.length > 0
      if (await this.#take(reference, found)) usable.push(reference)
    }

    if (isShared && mayReadOtherFiles(source, isAnyFound)) this.#untraced.push(module)
    return usable
  }

  /** @returns whether any of the files is packed */
  async #take({ path }: FileReference, found: readonly string[]): Promise<boolean> {
    if (found.length > FILES_PER_REFERENCE_MAX) {
      this.#withheld.set(path, `it has more than ${FILES_PER_REFERENCE_MAX} files`)
      return false
    }

    // As in the service's own folder, a folder's tests and tool files are left out.
    const isWanted = (file: string): boolean => file === path || exclusionOf(slashed(file), 'usual') === undefined
    for (const file of found.filter((each) => !this.read.has(each))) {
      const why = await this.#objection(file)
      if (why !== undefined) this.#withheld.set(file, why)
      else if (isWanted(file)) this.read.add(file)
    }
    return found.some((file) => this.read.has(file))
  }

  async #objection(file: string): Promise<string | undefined> {
    const top = commonFolder([this.#folder, file])
    const path = slashed(relative(top, file))
    const facts = lstatSync(file)
    if (!facts.isFile() || realpathSync(file) !== file) return 'it is a symbolic link or a special file'
    if (facts.size > BUNDLE_LIMITS.fileBytesMax || nameFault(path)) return 'a bundle cannot hold its size or name'

    const isPrivate = path.split('/').some((name) => isCredentialName(name) || PRIVATE_NAME.test(name))
    if (isPrivate || (await credentialIn(readable(fileOnDisk(path, file, facts)))) !== undefined)
      return 'it may hold credentials'

    // The file may be in another repository than the service.
    const checkout = isInCheckout(top) || posix.dirname(path) === '.' ? top : join(top, path.split('/')[0] as string)
    if (!this.#ignored.has(checkout)) this.#ignored.set(checkout, ignoredFiles(checkout, []))
    const { paths, failure } = (await this.#ignored.get(checkout)) as IgnoredFiles
    if (failure !== undefined) return `git cannot say whether it ignores it (${failure})`
    return paths.values().some((each) => isAtOrBelow(slashed(relative(checkout, file)), each))
      ? 'git ignores it'
      : undefined
  }
}

function isScript(path: string): boolean {
  return isModule(path) || path.endsWith('.cjs')
}

function slashed(path: string): string {
  return path.split(sep).join('/')
}

function commonFolder(paths: readonly string[]): string {
  let common = dirname(paths[0] as string)
  while (!paths.every((path) => path.startsWith(common.endsWith(sep) ? common : common + sep))) common = dirname(common)
  return common
}
