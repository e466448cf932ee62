import { installServiceLoader } from '../src/service/child/service-loader.ts'

installServiceLoader(import.meta.url)
