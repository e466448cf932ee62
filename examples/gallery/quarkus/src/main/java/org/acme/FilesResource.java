package org.acme;

import io.quarkus.elytron.security.common.BcryptUtil;
import io.quarkus.qute.Template;
import io.quarkus.qute.TemplateInstance;
import io.quarkus.security.Authenticated;
import jakarta.inject.Inject;
import jakarta.transaction.Transactional;
import jakarta.ws.rs.*;
import jakarta.ws.rs.core.MediaType;
import jakarta.ws.rs.core.Response;
import java.io.IOException;
import java.net.URI;
import java.nio.file.Files;
import org.jboss.resteasy.reactive.RestForm;
import org.jboss.resteasy.reactive.multipart.FileUpload;

@Path("/")
public class FilesResource {
    @Inject Template home;

    @GET
    @Produces(MediaType.TEXT_HTML)
    public TemplateInstance home() {
        return home.data("title", "Shared files");
    }

    @POST
    @Path("register")
    @Transactional
    public Response register(@RestForm String username, @RestForm String password) {
        var account = new Account();
        account.username = username;
        account.password = BcryptUtil.bcryptHash(password);
        account.persist();
        return Response.seeOther(URI.create("/")).build();
    }

    @POST
    @Path("files")
    @Authenticated
    @Transactional
    public Response upload(@RestForm FileUpload file) throws IOException {
        var upload = new Upload();
        upload.name = file.fileName();
        upload.content = Files.readAllBytes(file.uploadedFile());
        upload.persist();
        return Response.seeOther(URI.create("/")).build();
    }

    @GET
    @Path("files/{name}")
    @Authenticated
    @Produces(MediaType.APPLICATION_OCTET_STREAM)
    public byte[] download(String name) {
        return Upload.find("name", name).<Upload>firstResultOptional().orElseThrow(NotFoundException::new).content;
    }
}
