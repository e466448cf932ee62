/* Collects the licences of the packages whose code is in the build. Most require that their notice accompanies every copy, and bundling strips it. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const LICENCE_FILE = /^(licen[cs]e|copying|notice)\b/i
const PACKAGE_FOLDER = /^.*node_modules\/(@[^/]+\/)?[^/]+/
const SEPARATOR = `\n\n${'-'.repeat(80)}\n\n`

interface PackageFile {
  name: string
  version: string
  license?: string
  author?: string | { name: string }
}

/** @param files the absolute paths of the bundled files. Those outside `node_modules` are ignored */
export function thirdPartyNotices(files: readonly string[]): string {
  const portable = files.map((file) => file.replaceAll('\\', '/'))
  const byPackage = Map.groupBy(portable, (file) => PACKAGE_FOLDER.exec(file)?.[0])
  const notices = [...byPackage].flatMap(([folder, ofPackage]) => (folder ? noticeOf(folder, ofPackage) : []))

  const heading = 'P2P Core includes code from the following packages, each under its own licence.'
  return `${[heading, ...new Set(notices.sort())].join(SEPARATOR)}\n`
}

function noticeOf(folder: string, files: readonly string[]): string {
  const { name, version, license, author }: PackageFile = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'))
  const own = readdirSync(folder).filter((file) => LICENCE_FILE.test(file))
  if (own.length === 0 && license === undefined)
    throw new Error(`${name} has no licence, so it must not be bundled. Remove the dependency`)

  // A file that webpack has bundled has the notices of its own dependencies beside it.
  const inherited = [...new Set(files)].map((file) => `${file}.LICENSE.txt`).filter(existsSync)
  const paths = [...own.map((file) => join(folder, file)), ...inherited]
  const texts = paths.map((path) => readFileSync(path, 'utf8').trim())

  const authorName = typeof author === 'object' ? author.name : author
  const title = [`${name} ${version}`, license, authorName].filter(Boolean).join(', ')
  return [title, ...texts].join('\n\n')
}
