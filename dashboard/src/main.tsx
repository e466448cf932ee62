import { createTheme, MantineProvider } from '@mantine/core'
import './mantine.css'
import { QueryClient, QueryClientProvider } from '@tanstack/react-query'
import { RouterProvider } from '@tanstack/react-router'
import { createRoot } from 'react-dom/client'
import { isRejected, retryAfterFailure } from './api/polling.ts'
import { SessionGate } from './components/sign-in/session-gate.tsx'
import { router } from './router.tsx'
import './styles/scales.css'
import './styles/controls.css'
import './styles/shell.css'
import './styles/page.css'
import './styles/tables.css'
import './styles/cards.css'
import './styles/lanes.css'
import './styles/log.css'

const dense = { defaultProps: { size: 'xs' } }
const theme = createTheme({
  components: {
    Button: dense,
    Checkbox: dense,
    NativeSelect: dense,
    NumberInput: dense,
    PasswordInput: dense,
    Textarea: dense,
    TextInput: dense,
  },
})

// The second click of a double click would repeat the action, or confirm the dialog that the first has opened.
document.addEventListener(
  'click',
  (event) => {
    if (event.detail < 2 || !(event.target as Element).closest('.mantine-Button-root, .link-button')) return
    event.preventDefault()
    event.stopPropagation()
  },
  { capture: true },
)

const queries = new QueryClient({
  defaultOptions: {
    // A browser that reports being offline may still reach a node on the same machine or local network.
    queries: {
      networkMode: 'always',
      retry: (failures, error) => failures < 2 && !isRejected(error),
      refetchInterval: retryAfterFailure,
      refetchOnWindowFocus: false,
      staleTime: 2_000,
    },
    mutations: { networkMode: 'always' },
  },
})

// Load the requested page in parallel with the session check.
void router.load()

// The Content Security Policy forbids style elements created at run time, so Mantine's CSS variables are loaded from its static style sheet.
createRoot(document.getElementById('root') as HTMLElement).render(
  <MantineProvider theme={theme} defaultColorScheme="auto" withCssVariables={false} withGlobalClasses={false}>
    <QueryClientProvider client={queries}>
      <SessionGate>
        <RouterProvider router={router} />
      </SessionGate>
    </QueryClientProvider>
  </MantineProvider>,
)
