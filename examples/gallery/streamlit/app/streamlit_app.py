import hashlib
import os
import sqlite3
from pathlib import Path

import streamlit as st

UPLOAD_DIR = Path("uploads")
UPLOAD_DIR.mkdir(exist_ok=True)
os.makedirs("data", exist_ok=True)

db = sqlite3.connect("data/accounts.db", isolation_level=None)
db.execute("CREATE TABLE IF NOT EXISTS accounts (username TEXT PRIMARY KEY, salt BLOB, hash BLOB)")


def hash_password(password, salt):
    return hashlib.scrypt(password.encode(), salt=salt, n=2**14, r=8, p=1)


st.title("Shared files")

with st.form("account"):
    username = st.text_input("Username")
    password = st.text_input("Password", type="password")

    if st.form_submit_button("Sign up"):
        salt = os.urandom(16)
        db.execute("INSERT INTO accounts VALUES (?, ?, ?)", (username, salt, hash_password(password, salt)))
        st.session_state.signed_in = True

    if st.form_submit_button("Sign in"):
        account = db.execute("SELECT salt, hash FROM accounts WHERE username = ?", (username,)).fetchone()
        st.session_state.signed_in = account and hash_password(password, account[0]) == account[1]

if st.session_state.get("signed_in"):
    if file := st.file_uploader("Text file", type="txt"):
        (UPLOAD_DIR / Path(file.name).name).write_bytes(file.getvalue())

    for path in UPLOAD_DIR.glob("*.txt"):
        st.text(path.read_text())
