package org.acme;

import io.quarkus.hibernate.orm.panache.PanacheEntity;
import io.quarkus.security.jpa.*;
import jakarta.persistence.Column;
import jakarta.persistence.Entity;

@Entity
@UserDefinition
public class Account extends PanacheEntity {
    @Username @Column(unique = true) public String username;
    @Password public String password;
    @Roles public String role = "user";
}
