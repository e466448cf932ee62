/*
 * Lets unit tests import services the way a node does: `node --import p2p-core/decorators --test`. Without this module, Node.js cannot run
 * decorators and cannot resolve some of the import forms that services may use. JavaScript in packages is left unchanged.
 */
import { registerHooks } from 'node:module'
import { isTypeScriptModule, loadPackage, resolveImport } from './definition/module-resolution.ts'
import { transpiledSource } from './definition/transpile.ts'

const isOwn = (url: string | undefined): boolean => url?.startsWith('file:') === true && !url.includes('/node_modules/')

// A fork inherits these options, and would look for the package in its own working directory.
process.execArgv = process.execArgv.map((option) => option.replace(/(?<=^|=)p2p-core\/decorators$/, import.meta.url))

registerHooks({
  resolve(specifier, context, next) {
    // As on a node, a module outside the service's folder gets the same SDK without installing it.
    if (specifier === 'p2p-core/service') return next(specifier, { ...context, parentURL: import.meta.url })
    return resolveImport(specifier, context, next, isOwn(context.parentURL))
  },
  load(url, context, next) {
    const source = isOwn(url) || isTypeScriptModule(url, context) ? transpiledSource(url) : undefined
    return source === undefined ? loadPackage(url, context, next) : { format: 'module', source, shortCircuit: true }
  },
})
