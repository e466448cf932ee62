package com.example;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.crypto.password.PasswordEncoder;
import org.springframework.security.provisioning.UserDetailsManager;
import org.springframework.stereotype.Controller;
import org.springframework.ui.Model;
import org.springframework.web.bind.annotation.*;
import org.springframework.web.multipart.MultipartFile;

@Controller
class FilesController {
    private final UserDetailsManager users;
    private final PasswordEncoder passwords;
    private final Path folder;

    FilesController(UserDetailsManager users, PasswordEncoder passwords, @Value("${storage.location}") String location) throws IOException {
        this.users = users;
        this.passwords = passwords;
        this.folder = Files.createDirectories(Path.of(location));
    }

    @GetMapping("/")
    String home(Model model) {
        model.addAttribute("title", "Shared files");
        return "home";
    }

    @PostMapping("/register")
    String register(@RequestParam String username, @RequestParam String password) {
        users.createUser(User.withUsername(username).password(passwords.encode(password)).roles("USER").build());
        return "redirect:/";
    }

    @PostMapping("/files")
    String upload(@RequestParam MultipartFile file) throws IOException {
        file.transferTo(pathOf(file.getOriginalFilename()));
        return "redirect:/";
    }

    @GetMapping(path = "/files/{name}", produces = "application/octet-stream")
    @ResponseBody
    byte[] download(@PathVariable String name) throws IOException {
        return Files.readAllBytes(pathOf(name));
    }

    private Path pathOf(String name) {
        return folder.resolve(Path.of(name).getFileName());
    }
}
