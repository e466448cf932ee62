import { tryParseJson } from '../../base/json/parse-json.ts'
import { firstNames } from '../../base/text/first-names.ts'
import { findPackage, readPackageJson } from './installed-packages.ts'
import { has, matches, text } from '../detect/project.ts'
import { type BuildFinding, importedPackages, type LocalBuild, type PackedFolder, runsNode } from './local-build.ts'

/** Finds packages that a program needs and that are not in its bundle. None is fatal, because the nodes may have them. */
export async function requirementFindings(build: LocalBuild): Promise<BuildFinding[]> {
  const { folder, manifest, files } = build
  if (!manifest.exec) return []
  const findings: BuildFinding[] = []
  const add = (file: string, missing: readonly string[], fix: string, isUsual = false): void => {
    if (missing.length > 0)
      findings.push({
        problem: `${file} needs packages that are not in the bundle: ${firstNames(missing)}`,
        fix,
        isUsual,
      })
  }
  const packs = (pattern: RegExp): boolean => files.some(({ path }) => pattern.test(path))
  if (runsNode(build)) {
    add('package.json', await missingNodePackages(build), 'run "npm install" and deploy again')
    return findings
  }
  const python = ['requirements.txt', 'pyproject.toml', 'Pipfile'].find((file) => has(folder, file))
  if (python !== undefined && packs(/\.py$/)) {
    const packed = new Set(files.map(({ path }) => normalised(/([^/]+)-[^/-]+\.dist-info\//.exec(path)?.[1] ?? '')))
    const missing = pythonRequirements(folder, python).filter((name) => !packed.has(normalised(name)))
    add(python, missing, 'install them on every node that may run the service')
  }
  if (packs(/\.php$/) && !packs(/(^|\/)autoload\.php$/)) {
    const { require: required } = (tryParseJson(text(folder, 'composer.json')) ?? {}) as { require?: object }
    const missing = Object.keys(required ?? {}).filter((name) => name.includes('/'))
    add('composer.json', missing, 'run "composer install --no-dev" and deploy again')
  }
  if (packs(/\.r[bu]$/) && !packs(/\/specifications\/[^/]+\.gemspec$/)) {
    const gems = matches(text(folder, 'Gemfile'), /^gem\s+["']([\w.-]+)/gm)
    // Bundler installs gems for the whole machine by default.
    add('Gemfile', gems, 'install them on every node that may run the service', true)
  }
  return findings
}

/** Returns the dependencies that a Node.js program imports, and that are not installed. */
export async function missingNodePackages(build: PackedFolder): Promise<string[]> {
  const { folder, files } = build
  if (!runsNode(build)) return []

  const absent = Object.keys(readPackageJson(folder).dependencies ?? {}).filter(
    (name) =>
      !findPackage(folder, name) && !files.some(({ path }) => path.endsWith(`node_modules/${name}/package.json`)),
  )
  const imported = absent.length > 0 ? await importedPackages(build) : undefined
  return absent.filter((name) => imported?.has(name))
}

/** Returns the name of a Python package in the form that is the same for all its spellings. */
export function normalised(name: string): string {
  return name.toLowerCase().replaceAll(/[-_.]+/g, '-')
}

/** Follows the includes of a requirements file one level deep. */
export function pythonRequirements(folder: string, file: string): string[] {
  const source = text(folder, file)
  if (file === 'requirements.txt') {
    const included = matches(source, /^-r\s*(\S+)/gm).map((path) => text(folder, path))
    return matches([source, ...included].join('\n'), /^(\w[\w.-]*)(?=[\s[<>=!~;@]|$)/gm)
  }
  const list = /^dependencies\s*=\s*\[((?:"[^"]*"|'[^']*'|[^\]"'])*)\]/m.exec(source)?.[1] ?? ''
  const table = /^\[(?:packages|tool\.poetry\.dependencies)\]\n((?:(?!\[).*\n?)*)/m.exec(source)?.[1] ?? ''
  return [...matches(list, /(?:^|,)\s*["'](\w[\w.-]*)/gm), ...matches(table, /^(?!python\b(?!-))(\w[\w.-]*)\s*=/gm)]
}
