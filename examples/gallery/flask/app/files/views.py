import os

from flask import Blueprint, abort, current_app, redirect, render_template, request, send_from_directory, url_for
from flask_login import login_required, login_user
from werkzeug.security import check_password_hash, generate_password_hash
from werkzeug.utils import secure_filename

from .models import User, db

blueprint = Blueprint("files", __name__)


@blueprint.get("/")
def home():
    return render_template("home.html", title="Shared files")


@blueprint.post("/register")
def register():
    db.session.add(User(id=request.form["username"], password_hash=generate_password_hash(request.form["password"])))
    db.session.commit()
    return redirect(url_for(".home", _external=True))


@blueprint.post("/login")
def login():
    user = db.session.get(User, request.form["username"])
    if not user or not check_password_hash(user.password_hash, request.form["password"]):
        abort(401)
    login_user(user)
    return redirect(url_for(".home"))


@blueprint.post("/files")
@login_required
def upload():
    file = request.files["file"]
    file.save(os.path.join(current_app.config["UPLOAD_FOLDER"], secure_filename(file.filename)))
    return redirect(url_for(".home"))


@blueprint.get("/files/<name>")
@login_required
def download(name):
    return send_from_directory(current_app.config["UPLOAD_FOLDER"], name, as_attachment=True)
