/* The facts of a package's exports: the values that it really exports, and the members and arguments that its type declarations promise. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import {
  API,
  type Checker,
  ModuleKind,
  ScriptTarget,
  type Signature,
  SymbolFlags,
  type Symbol as TypeSymbol,
  type Type,
} from 'typescript/sync'
import type { Facts } from './facts.ts'

interface PackageFile {
  exports: Record<string, string | { types: string; default: string }>
}

interface Walk {
  facts: Facts
  checker: Checker
  /** The folder of the package's own declarations. Members that others declare, such as those of a string, are not its promise. */
  folder: string
  /** Whether the members of members count too. */
  isDeep: boolean
}

/** Reaches the options of a method of an exported class. What lies deeper is internal, unless it is exported itself. */
const STEPS_MAX = 3

const COMPILER_OPTIONS = {
  strict: true,
  module: ModuleKind.NodeNext,
  target: ScriptTarget.ESNext,
  types: ['node'],
  typeRoots: [resolve(import.meta.dirname, '../../../../node_modules/@types')],
}

export async function addExportFacts(facts: Facts, program: string): Promise<void> {
  const { exports } = JSON.parse(readFileSync(join(program, 'package.json'), 'utf8')) as PackageFile
  const declarations = new Map<string, string>()
  for (const [path, target] of Object.entries(exports)) {
    const entry = `p2p-core${path.slice(1)}`
    facts.offer('export', entry)
    if (typeof target === 'string') continue

    const values = (await import(pathToFileURL(join(program, target.default)).href)) as object
    for (const name of Object.keys(values)) facts.offer('export', `${entry} ${name} at run time`)
    declarations.set(entry, join(program, target.types))
  }

  using api = new API({ cwd: program })
  const { checker } = api.createProgram([...declarations.values()], COMPILER_OPTIONS).getProject()
  for (const [entry, file] of declarations) {
    // The options and the result of `startNode` hold the node's internal components.
    const walk = { facts, checker, folder: join(program, 'dist/types'), isDeep: entry !== 'p2p-core' }
    const module = checker.getSymbolOfSourceFile(file) ?? assert.fail(`${file} is not a module`)
    for (const symbol of checker.getExportsOfModule(module)) addExport(walk, `${entry} ${symbol.name}`, symbol)
  }
}

function addExport(walk: Walk, name: string, exported: TypeSymbol): void {
  const { facts, checker } = walk
  facts.offer('export', name)

  const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported
  if (!isOwn(walk, symbol)) return

  if (symbol.flags & SymbolFlags.Value) visit(walk, name, checker.getTypeOfSymbol(symbol), { steps: 0 })
  if (symbol.flags & SymbolFlags.Type) visit(walk, name, checker.getDeclaredTypeOfSymbol(symbol), { steps: 0 })
}

/** @param at.isArgument whether programs write the value, so that they must supply its required members */
function visit(walk: Walk, name: string, type: Type, at: { steps: number; isArgument?: boolean }): void {
  if (at.steps === STEPS_MAX) return

  const { facts, checker } = walk
  const steps = at.steps + 1
  const present = checker.getNonNullableType(checker.getAwaitedType(type) ?? type)
  const forms = present.isUnionType() ? present.getTypes() : [present]

  for (const form of forms) {
    if (form.isStringLiteralType()) facts.offer('member', `${name} = "${form.value}"`)

    for (const member of form.getProperties().filter((each) => isPublic(walk, each))) {
      facts.offer('member', `${name}.${member.name}`)
      if (walk.isDeep) visit(walk, `${name}.${member.name}`, checker.getTypeOfSymbol(member), { steps })
    }

    addSignatures(walk, `${name}()`, form.getCallSignatures(), steps)
    addSignatures(walk, `new ${name}()`, form.getConstructSignatures(), steps)
  }

  if (!at.isArgument) return

  // Of a union, these are the members that all its forms have.
  const required = present
    .getProperties()
    .filter((each) => isPublic(walk, each) && !(each.flags & SymbolFlags.Optional))
  for (const member of required) facts.require('member', `${name}.${member.name}`, name)
}

function addSignatures(walk: Walk, name: string, overloads: readonly Signature[], steps: number): void {
  const { facts, checker } = walk
  const own = overloads.filter(({ declaration }) => declaration?.path.startsWith(walk.folder) ?? true)
  if (own.length === 0) return

  facts.offer('member', name)
  for (const signature of own) {
    for (const [index, parameter] of signature.getParameters().entries()) {
      const argument = `${name} argument ${index + 1}`
      facts.offer('argument', argument)
      visit(walk, argument, checker.getTypeOfSymbol(parameter), { steps, isArgument: true })
    }
    visit(walk, `${name} result`, signature.getReturnType(), { steps })
  }

  const requiredCount = Math.min(...own.map((signature) => countRequired(checker, signature)))
  for (let position = 1; position <= requiredCount; position++)
    facts.require('argument', `${name} argument ${position}`, name)
}

function countRequired(checker: Checker, signature: Signature): number {
  const parameters = signature.getParameters().slice(0, signature.hasRestParameter ? -1 : undefined)
  return parameters.filter(({ valueDeclaration }) => {
    const declaration = valueDeclaration?.resolve() as Parameters<Checker['isOptionalParameter']>[0] | undefined
    return declaration === undefined || !checker.isOptionalParameter(declaration)
  }).length
}

function isOwn({ folder }: Walk, symbol: TypeSymbol): boolean {
  return symbol.declarations.some(({ path }) => path.startsWith(folder))
}

/** The names of private members and of members that are symbols contain a number that differs between compilations. */
function isPublic(walk: Walk, member: TypeSymbol): boolean {
  return isOwn(walk, member) && !/[#@]/.test(member.name)
}
