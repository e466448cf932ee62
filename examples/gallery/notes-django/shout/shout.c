/* A native extension, which the build has to compile. */
#include <Python.h>

static PyObject *shout(PyObject *self, PyObject *text) { return PyUnicode_FromFormat("%S!", text); }
static PyMethodDef methods[] = {{"shout", shout, METH_O}, {NULL}};
static PyModuleDef module = {PyModuleDef_HEAD_INIT, "_shout", NULL, -1, methods};
PyMODINIT_FUNC PyInit__shout(void) { return PyModule_Create(&module); }
