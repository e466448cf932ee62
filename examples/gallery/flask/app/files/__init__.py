import os

from flask import Flask
from flask_wtf import CSRFProtect

from .models import db, login_manager
from .views import blueprint


def create_app():
    app = Flask(__name__, instance_relative_config=True)
    app.config.from_mapping(
        SECRET_KEY=os.environ.get("SECRET_KEY", "dev"),
        SQLALCHEMY_DATABASE_URI="sqlite:///files.db",
        UPLOAD_FOLDER=os.path.join(app.root_path, "uploads"),
    )
    os.makedirs(app.config["UPLOAD_FOLDER"], exist_ok=True)

    CSRFProtect(app)
    db.init_app(app)
    login_manager.init_app(app)
    app.register_blueprint(blueprint)

    with app.app_context():
        db.create_all()

    return app
